"""Tests that every message round-trips, and that out-of-range fields are rejected."""

from random import Random
from typing import Any, Union, get_args, get_origin, get_type_hints

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import inspect

from distinv._util.field_types import ITEMS_MAX, TEXT_CHARS_MAX
from distinv.entry import (
    NO_HASH,
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    SnapshotHead,
    Voter,
    VoterSet,
    make_entry,
)
from distinv.errors import BadDatagram
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.messages import (
    Append,
    Beacon,
    Discover,
    Heartbeat,
    Message,
    Ping,
    Promise,
    ReadIndexReply,
    RequestNotAppended,
    SnapshotPart,
    SnapshotPull,
)

CLASSES = get_args(Message)
BALLOT = Ballot(3, 7)
ENTRY = make_entry(ORIGIN, BALLOT, 10, EntryKind.COMMANDS, b"payload")


def example(hint: Any, name: str = "", **given: Any) -> Any:
    """Return a fixed example value of a type. Keyword arguments override its fields."""
    arguments = get_args(hint)
    if hint is bytes:
        return NO_HASH if name in ("hash", "digest") else b"bytes"
    if hint in (int, str, bool):
        return {int: 5, str: "text", bool: True}[hint]
    if get_origin(hint) is Union:
        return example(arguments[0])
    if get_origin(hint) is tuple:
        items = arguments[:1] if arguments[1:] == (...,) else arguments
        return tuple(example(item) for item in items)
    fields = {name: example(field, name) for name, field in get_type_hints(hint).items()}
    return hint(**{**fields, **given})


@pytest.mark.parametrize("kind", CLASSES, ids=lambda kind: kind.__name__)
def test_every_message_round_trips(kind: Any) -> None:
    message = example(kind)
    assert decode_untrusted(encode(message)) == message


def test_message_tags_are_unique() -> None:
    tags = [kind.__struct_config__.tag for kind in CLASSES]
    assert len(set(tags)) == len(tags)


def test_decoder_ignores_trailing_fields_from_newer_versions() -> None:
    assert decode_untrusted(msgspec.msgpack.encode([59, 8, "new"])) == Ping(8)


def append_of(**changes: Any) -> Append:
    return Append(BALLOT, ORIGIN, (ENTRY, msgspec.structs.replace(ENTRY, **changes)), 0, 0)


OUT_OF_BOUNDS: dict[str, Message] = {
    "negative": Ping(-1),
    "64 bits": Ping(1 << 63),
    "in a ballot": Heartbeat(Ballot(-1, 1), 0, 0, 0),
    "in an entry": append_of(index=-1),
    "entry kind": append_of(kind=256),
    "entry hash": append_of(hash=b"short"),
    "position hash": Promise(BALLOT, ORIGIN._replace(hash=b""), 0, 0, ()),
    "digest": SnapshotPull(b"longer than any digest", 0, 0),
    "digest of a head": SnapshotPart(example(SnapshotHead, digest=b"x" * 60_000), 0, b""),
    "voter of a head": SnapshotPart(
        example(SnapshotHead, voters=VoterSet("shop", 1, (Voter(-1, "anne"),))), 0, b""
    ),
    "size of a head": SnapshotPart(example(SnapshotHead, size_bytes=1 << 63), 0, b""),
    "long text": Discover("x" * (TEXT_CHARS_MAX + 1)),
    "port": RequestNotAppended(1, 1, 1, "", "", 1, ("host", 70_000)),
    "no port": RequestNotAppended(1, 1, 1, "", "", 1, ("host", 0)),
    "no host": RequestNotAppended(1, 1, 1, "", "", 1, ("", 1)),
    "items": Beacon("", 0, "", 0, None, BALLOT, 0, 0, (1,) * (ITEMS_MAX + 1)),
    "item": Beacon("", 0, "", 0, None, BALLOT, 0, 0, (1, -1)),
    "below -1": ReadIndexReply(1, BALLOT, -2),
}


@pytest.mark.parametrize("name", OUT_OF_BOUNDS)
def test_decoder_rejects_out_of_range_field(name: str) -> None:
    with pytest.raises(BadDatagram):
        decode_untrusted(encode(OUT_OF_BOUNDS[name]))


def unbounded(found: inspect.Type, path: str) -> list[str]:
    """Return the paths of all fields in this type that have no bounds."""
    if isinstance(found, inspect.StructType | inspect.NamedTupleType):
        inner = [(field.type, f"{path}.{field.name}") for field in found.fields]
    elif isinstance(found, inspect.UnionType):
        inner = [(each, path) for each in found.types]
    elif isinstance(found, inspect.TupleType):
        inner = [(each, path) for each in found.item_types]
    elif isinstance(found, inspect.VarTupleType) and found.max_length is not None:
        inner = [(found.item_type, path)]
    elif isinstance(found, inspect.IntType):
        return [] if None not in (found.ge, found.le) else [path]
    elif isinstance(found, inspect.StrType):
        return [] if found.max_length is not None else [path]
    elif isinstance(found, inspect.BytesType):
        return [path] if path.endswith(("hash", "digest")) and found.max_length is None else []
    else:
        return [] if isinstance(found, inspect.BoolType | inspect.NoneType) else [path]
    return [each for part in inner for each in unbounded(*part)]


@pytest.mark.parametrize("kind", CLASSES, ids=lambda kind: kind.__name__)
def test_every_message_field_is_bounded(kind: Any) -> None:
    assert unbounded(inspect.type_info(kind), kind.__name__) == []


def test_unbounded_fields_are_detected() -> None:
    class Weather(msgspec.Struct):
        celsius: float
        place: str
        winds: tuple[int, ...]
        hash: bytes

    found = unbounded(inspect.type_info(Weather), "")
    assert found == [".celsius", ".place", ".winds", ".hash"]


def test_snapshot_pull_allows_empty_digest() -> None:
    first = SnapshotPull(b"", 0, 5)
    assert decode_untrusted(encode(first)) == first


def test_minus_one_is_a_valid_index_in_a_read_index_reply() -> None:
    rejection = ReadIndexReply(1, BALLOT, -1)
    assert decode_untrusted(encode(rejection)) == rejection


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\xc1",
        b"\x93\x3b\x05" + b"\x91" * 100_000,  # nested too deeply for the stack
        b"\xdd\xff\xff\xff\xff\x3b\x05",  # an array of four billion elements
        encode(Ping(1)) + b"\x00",
        b"\x92\x63\x01",  # unknown tag
        b"\x92\x01\xa2\xff\xff",  # not UTF-8
    ],
)
def test_decoder_rejects_malformed_input(body: bytes) -> None:
    with pytest.raises(BadDatagram):
        decode_untrusted(body)


@settings(max_examples=300)
@given(st.binary(max_size=200))
def test_decoder_raises_only_bad_datagram_on_arbitrary_bytes(body: bytes) -> None:
    try:
        decode_untrusted(body)
    except BadDatagram:
        pass


@pytest.mark.parametrize("kind", CLASSES, ids=lambda kind: kind.__name__)
def test_corrupted_message_is_rejected_or_round_trips(kind: Any) -> None:
    random, intact = Random(kind.__name__), encode(example(kind))
    for _ in range(50):
        body = bytearray(intact)
        for _ in range(random.randint(1, 4)):
            body[random.randrange(len(body))] = random.randrange(256)
        try:
            message = decode_untrusted(bytes(body))
        except BadDatagram:
            continue
        assert decode_untrusted(encode(message)) == message


def test_largest_accepted_entry_can_be_hashed() -> None:
    """The chain hash packs fields into fixed widths, which every accepted value must fit."""
    largest = Entry(2**63 - 1, Ballot(2**63 - 1, 2**63 - 1), 2**63 - 1, 255, b"", NO_HASH)
    append = decode_untrusted(encode(Append(BALLOT, ORIGIN, (largest,), 0, 0)))
    assert isinstance(append, Append)
    (entry,) = append.entries
    position = ORIGIN._replace(index=entry.index - 1)
    assert make_entry(position, entry.ballot, entry.time_us, entry.kind, b"").hash != NO_HASH
