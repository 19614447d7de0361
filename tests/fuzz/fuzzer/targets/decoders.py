"""Fuzz targets for the functions that decode bytes into values."""

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any

import msgspec

from distinv.api.calls import Call
from distinv.api.query_builders import PreparedQuery
from distinv.api.watching import Watch
from distinv.config import Timing
from distinv.credentials import make_claims
from distinv.election import bully, ring
from distinv.election.api import ElectionContext, ElectionFactory
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram, DistinvError
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.outcomes import decode_outcome, encode_outcome
from distinv.multicast.api import Deliver, MulticastContext
from distinv.multicast.fanout import fanout
from distinv.multicast.frames import (
    encode_frame,
    encode_ranges,
    parse_frame_untrusted,
    parse_ranges_untrusted,
)
from distinv.multicast.group import group
from distinv.testing.conformance.multicast_harness import MulticastHarness
from distinv.wire import frame
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.keyring import ClientSeal, CredentialSeal, Keyring, make_box, make_credential
from distinv.wire.seal import KeySeal, PlainSeal, Seal
from distinv.wire.stream import StreamReader
from fuzz.fuzzer.fixtures import tight
from fuzz.fuzzer.inputs.corpus import captured, captured_seal, sample_queries, work
from fuzz.fuzzer.inputs.generators import KINDS, MessageGenerator, Pool
from fuzz.fuzzer.target import Decoding, Fuzz, Target

# --- frames -------------------------------------------------------------------------------------


def _header(data: bytes) -> None:
    frame.version_untrusted(data)
    header = frame.parse_header_untrusted(data)
    assert len(header.fingerprint) == 4
    assert 0 < header.sender < 2**63
    assert header.counter > 0


def _chunks(data: bytes) -> None:
    chunks = frame.parse_chunks_untrusted(data)
    again = b"".join(_ENCODERS[type(chunk)](chunk) for chunk in chunks)
    assert again == data, "chunks did not survive a round trip"


_ENCODERS: dict[type, Callable[[Any], bytes]] = {
    frame.Unordered: lambda chunk: frame.encode_unordered(chunk.body),
    frame.Data: lambda chunk: frame.encode_data(chunk.epoch, chunk.seq, chunk.payload),
    frame.Ack: lambda chunk: frame.encode_ack(chunk.epoch, chunk.next_seq, chunk.missing),
    frame.Announce: lambda chunk: frame.encode_announce(chunk.epoch, chunk.next_seq),
    frame.Hello: lambda chunk: frame.encode_hello(
        chunk.challenge, chunk.echo, chunk.wants_reply, chunk.speaks
    ),
    frame.RejectStream: lambda chunk: frame.encode_reject_stream(chunk.epoch),
}


def _make_seals(seed: int) -> Fuzz:
    """Fuzz the opening of encrypted and plain datagrams.

    The receiver has the right key, a wrong key or no key.
    """
    seals = (PlainSeal(), KeySeal(bytes(32)), captured_seal())
    examples = [*captured(True).datagrams, *captured(False).datagrams]
    return Decoding(seed, examples, lambda data: _open(data, seals), BadDatagram, packed=False)


def _open(data: bytes, seals: tuple[Seal, ...]) -> None:
    header = frame.parse_header_untrusted(data)
    head, sealed = data[: frame.HEADER_BYTES], data[frame.HEADER_BYTES :]
    opened = 0
    for seal in seals:
        try:
            body = seal.open_untrusted(header.sender_boot, header.counter, head, sealed)
        except BadDatagram:
            continue
        opened += 1
        assert seal.seal(header.sender_boot, header.counter, head, body) == sealed
    if not opened:
        raise BadDatagram("the datagram failed verification with every key")


_KEY = bytes(32)


def _make_tickets(seed: int) -> Fuzz:
    """Fuzz datagram bodies from clients with credentials, and encrypted new cluster keys."""
    ring = Keyring([_KEY])
    claims = [make_claims("till-7", "till"), make_claims("x", "office", expires="2999-01-31")]
    seals = [
        CredentialSeal(make_credential(_KEY, each, bytes([number + 1]) * 12))
        for number, each in enumerate(claims)
    ]
    examples = [seal.seal(7, 1, b"head", bytes(size)) for seal in seals for size in (0, 1, 60)]
    box = make_box(ring.offer(), b"k" * 32)
    examples.append(box)
    receivers: tuple[Seal, ...] = (
        ring.seals[0],
        ClientSeal(_KEY),
        seals[0],
        KeySeal(_KEY),
        PlainSeal(),
    )
    prints = (seals[0].fingerprint, ring.seals[0].fingerprint, bytes(4))

    def take(data: bytes) -> None:
        rejection = ring.add_untrusted(data)
        assert bool(rejection) == (data != box), (
            "an encrypted key must be accepted if and only if it is unmodified"
        )
        for each in receivers:
            for fingerprint in prints:
                with suppress(BadDatagram):
                    found = each.find_untrusted(fingerprint, NodeId(5), data)
                    assert found is None or found.claims in claims
        found = ring.seals[0].find_untrusted(prints[0], NodeId(5), data)
        assert found is not None
        found.seal.open_untrusted(
            7, 1, b"head" + data[: found.body_offset], data[found.body_offset :]
        )

    return Decoding(seed, examples, take, BadDatagram, packed=False)


_STREAM_MESSAGE_MAX = 2_000


def _stream(data: bytes) -> None:
    """Feed a stream in chunks. The first byte of the input selects the chunk size."""
    size = data[0] + 1 if data else 1
    whole: list[bytes] = []
    end = StreamReader(_STREAM_MESSAGE_MAX)
    reader, bodies = StreamReader(_STREAM_MESSAGE_MAX), list[bytes]()
    for at in range(1, len(data), size):
        reader.feed(data[at : at + size], bodies)
        assert len(reader.partial) <= _STREAM_MESSAGE_MAX + 4 + size
    assert all(len(body) <= _STREAM_MESSAGE_MAX for body in bodies)
    try:
        stop = end._split_untrusted(data[1:], whole)
        assert stop == sum(len(body) + 4 for body in whole)
    finally:
        assert whole == bodies, (
            "changing the chunk size changed the messages that were decoded from the stream"
        )


# --- messages -----------------------------------------------------------------------------------


def _message(data: bytes) -> None:
    message = decode_untrusted(data)
    again = encode(message)
    assert decode_untrusted(again) == message, "the message did not survive a round trip"


def made_messages(seed: int, count: int) -> list[bytes]:
    """Return `count` well-formed messages of every type."""
    generator = MessageGenerator(Random(seed), Pool())
    return [encode(generator.make(kind)) for kind in KINDS for _ in range(count)]


def _make_messages(seed: int) -> Fuzz:
    examples = [*captured(False).messages, *captured(False, "ring").messages]
    return Decoding(seed, [*examples, *made_messages(seed, 3)], _message, BadDatagram)


# --- plugins ------------------------------------------------------------------------------------


class _Election:
    """A running election plugin that also receives suspicions, leader changes and deadlines."""

    def __init__(
        self, factory: ElectionFactory, decode: Callable[[bytes], object], seed: int
    ) -> None:
        self._random = Random(seed)
        self._decode = decode
        self._election = factory(ElectionContext(NodeId(3), Random(seed + 1), Timing()))
        self._now = 0
        self._election.on_members([NodeId(node) for node in range(1, 6)], 0)

    def take(self, data: bytes) -> None:
        election, random = self._election, self._random
        self._now += random.randrange(30_000)
        chance = random.random()
        if chance < 0.05:
            self._check_actions(election.on_suspect(NodeId(5), self._now))
        elif chance < 0.1:
            self._check_actions(election.on_leader(NodeId(4), Ballot(2, 4), self._now))
        due = election.deadline()
        if due is not None and due <= self._now:
            self._check_actions(election.on_deadline(self._now))
        self._check_actions(election.on_message(NodeId(random.randrange(1, 7)), data, self._now))
        self._decode(data)

    def _check_actions(self, actions: Any) -> None:
        assert len(list(actions)) <= 16, "one event caused too many actions"


def _small_tuples(seed: int, tags: int, fields: int) -> list[bytes]:
    """Return small arrays that are, or resemble, election messages."""
    random = Random(seed)
    numbers = (0, 1, 2, 3, 4, 5, 2**32, 2**63 - 1)
    return [
        msgspec.msgpack.encode([tag, *(random.choice(numbers) for _ in range(count))])
        for tag in range(1, tags + 2)
        for count in range(fields + 2)
        for _ in range(4)
    ]


def _make_bully(seed: int) -> Fuzz:
    election = _Election(bully.Bully, bully.decode_untrusted, seed)
    examples = [*captured(False).elections, *_small_tuples(seed, 3, 1)]
    return Decoding(seed, examples, election.take, BadDatagram)


def _make_ring(seed: int) -> Fuzz:
    election = _Election(ring.Ring, ring.decode_untrusted, seed)
    examples = [*captured(False, "ring").elections, *_small_tuples(seed, 3, 4)]
    return Decoding(seed, examples, election.take, BadDatagram)


def _make_multicast(seed: int) -> Fuzz:
    config = tight()
    strategy = fanout(MulticastContext(NodeId(1), Random(seed), config.timing, config.limits))

    def take(data: bytes) -> None:
        for action in strategy.on_message(NodeId(2), data, 0):
            assert isinstance(action, Deliver)
            decode_untrusted(action.body)

    return Decoding(seed, captured(False).messages, take, BadDatagram)


class _Group:
    """A running `group` multicast plugin that receives input from two malicious peers."""

    def __init__(self, seed: int) -> None:
        config = tight()
        self._random = Random(seed)
        self._strategy = group(
            MulticastContext(NodeId(2), Random(seed + 1), config.timing, config.limits, 500)
        )
        self._now = 0

    def take(self, data: bytes) -> None:
        strategy, random = self._strategy, self._random
        self._now += random.randrange(3_000)
        if random.random() < 0.1:
            list(
                strategy.on_send([NodeId(1), NodeId(3)], bytes(random.randrange(2_000)), self._now)
            )
        due = strategy.deadline()
        if due is not None and due <= self._now:
            list(strategy.on_deadline(self._now))
        list(strategy.on_message(NodeId(random.choice((1, 3))), data, self._now))
        strategy.check()
        parsed = parse_frame_untrusted(data)
        if parsed is None:
            raise BadDatagram("invalid frame")
        assert encode_frame(*parsed) == data
        ranges = parse_ranges_untrusted(parsed.content)
        assert not ranges or encode_ranges(ranges) == parsed.content


def _make_group(seed: int) -> Fuzz:
    net = MulticastHarness(group, 3, seed=seed, loss=0.2)
    net.send_many(30)
    net.run(1_000_000)
    return Decoding(seed, net.bodies(), _Group(seed).take, BadDatagram, packed=False)


# --- server responses ---------------------------------------------------------------------------


class _WatchReader:
    """Decodes the result of a history query in the same way as a new watch."""

    def value(self, answer: bytes) -> list[object]:
        watch = Watch(after=0)
        return list(watch.read(watch.query().value(answer)))


_READERS: tuple[Call[Any] | PreparedQuery[Any] | _WatchReader, ...] = (
    *work(),
    *sample_queries(),
    _WatchReader(),
)


def read_everything(data: bytes) -> None:
    """Decode `data` as the result of every command and query. Raise DistinvError if all fail.

    Pass it without unknown fields. Otherwise, each of over a hundred readers would skip them again.
    """
    read, rejection = 0, DistinvError("no decoder was tried")
    for reader in _READERS:
        try:
            reader.value(data)
            read += 1
        except DistinvError as error:
            rejection = error
    if not read:
        raise rejection


def _outcome(data: bytes) -> None:
    outcome = decode_outcome(data)
    known = encode_outcome(outcome)
    assert decode_outcome(known) == outcome
    read_everything(known)


def _answer(data: bytes) -> None:
    answer = query_results.decode_query_result(data)
    known = query_results.encode_query_result(answer)
    assert query_results.decode_query_result(known) == answer
    read_everything(known)


TARGETS = (
    Target(
        "header",
        "the unencrypted header of a datagram",
        ("wire.frame.version_untrusted", "wire.frame.parse_header_untrusted"),
        lambda seed: Decoding(seed, captured(False).datagrams, _header, BadDatagram, packed=False),
    ),
    Target(
        "chunks",
        "the decrypted body of a datagram",
        ("wire.frame.parse_chunks_untrusted",),
        lambda seed: Decoding(seed, captured(False).bodies, _chunks, BadDatagram, packed=False),
    ),
    Target(
        "seals",
        "datagram bodies, encrypted and plain",
        (
            "wire.seal.Seal.open_untrusted",
            "wire.seal.PlainSeal.open_untrusted",
            "wire.seal.KeySeal.open_untrusted",
        ),
        _make_seals,
    ),
    Target(
        "tickets",
        "datagrams from clients that have a credential, and messages that add a cluster key",
        (
            "wire.seal.Seal.find_untrusted",
            "wire.seal.PlainSeal.find_untrusted",
            "wire.seal.KeySeal.find_untrusted",
            "wire.keyring.ClusterSeal.find_untrusted",
            "wire.keyring.ClusterSeal._read_ticket_untrusted",
            "wire.keyring.ClientSeal.find_untrusted",
            "wire.keyring.CredentialSeal.find_untrusted",
            "wire.keyring.CredentialSeal.open_untrusted",
            "wire.keyring.Keyring.add_untrusted",
        ),
        _make_tickets,
    ),
    Target(
        "stream",
        "the byte stream of a link, in chunks of any size",
        ("wire.stream.StreamReader._split_untrusted",),
        lambda seed: Decoding(seed, _streams(), _stream, BadDatagram, packed=False),
    ),
    Target(
        "messages",
        "message bodies of every type",
        ("wire.codec.decode_untrusted",),
        _make_messages,
    ),
    Target(
        "bully",
        "messages sent to a running bully election",
        ("election.bully.decode_untrusted",),
        _make_bully,
    ),
    Target(
        "ring",
        "messages sent to a running ring election",
        ("election.ring.decode_untrusted",),
        _make_ring,
    ),
    Target("multicast", "messages sent to the `fanout` multicast plugin", (), _make_multicast),
    Target(
        "group",
        "frames sent to a running instance of the `group` multicast plugin",
        ("multicast.frames.parse_frame_untrusted", "multicast.frames.parse_ranges_untrusted"),
        _make_group,
    ),
    Target(
        "outcomes",
        "command outcomes, as decoded by the client",
        (),
        lambda seed: Decoding(seed, captured(False).outcomes, _outcome, DistinvError),
        per_seed=20_000,
    ),
    Target(
        "answers",
        "query results, as decoded by the client",
        (),
        lambda seed: Decoding(seed, captured(False).answers, _answer, DistinvError),
        per_seed=20_000,
    ),
)


def _streams() -> list[bytes]:
    """Return sample byte streams that consist of real messages.

    The first byte of each stream selects the size of the chunks in which the stream is fed.
    """
    found = []
    bodies = captured(False).messages
    for start in range(0, len(bodies), 5):
        stream = b"".join(len(body).to_bytes(4, "big") + body for body in bodies[start : start + 5])
        found.append(bytes([start * 7 % 256]) + stream)
    return found
