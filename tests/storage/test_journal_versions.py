"""Tests that journals in format version 1 are read, and then continued in version 2."""

from pathlib import Path

import msgspec
import pytest
from storage_kit import SMALL_SEGMENT, journal, read_back, reopened, segment_names

from distinv.entry import NO_BALLOT, NO_HASH, ORIGIN, Position
from distinv.errors import CorruptLog
from distinv.storage.api import BootstrapRecord
from distinv.storage.format import (
    SECTOR_BYTES,
    check_file_head,
    encode_file_head,
    encode_record,
    encode_write,
)
from distinv.testing.conformance.storage_fixtures import (
    BALLOT,
    BOOTSTRAP,
    IDENTITY,
    PROMISE,
    base_at,
    contents_of,
    log_of,
    records_of,
)

ENTRIES = log_of(b"a" * 600, b"b" * 1_700, b"c" * 300)
WHOLE = (IDENTITY.node, BALLOT, tuple(ENTRIES), BOOTSTRAP, None)


class FirstOpening(msgspec.Struct, frozen=True, array_like=True, tag=100):
    """The opening record of a version 1 segment."""

    previous_hash: bytes
    before: Position
    node: int | None
    cluster_name: str | None
    birth: BootstrapRecord


def segment_of_version_1(number: int, *writes: bytes, cut: int = 0) -> bytes:
    content = b"".join(writes)
    content = content[: len(content) - cut]
    return (encode_file_head(number, SMALL_SEGMENT, 1) + content).ljust(SMALL_SEGMENT, b"\0")


def directory_of_version_1(path: Path, *, torn: bool = False) -> None:
    """Create a version 1 journal with two used segments and a preallocated third."""
    opening = FirstOpening(NO_HASH, ORIGIN, None, None, BootstrapRecord(None, ()))
    body = encode_record(opening, NO_BALLOT) + encode_record(IDENTITY, NO_BALLOT)
    body += b"".join(encode_record(each, BALLOT) for each in (PROMISE, BOOTSTRAP))
    first, digest = encode_write(1, 0, NO_HASH, body)
    body = b"".join(encode_record(each, BALLOT) for each in records_of(ENTRIES[:1]))
    second, digest = encode_write(2, 1, digest, body)
    opening = FirstOpening(
        digest, ENTRIES[0].position, IDENTITY.node, IDENTITY.cluster_name, BOOTSTRAP
    )
    body = encode_record(opening, BALLOT)
    body += b"".join(encode_record(each, BALLOT) for each in records_of(ENTRIES[1:]))
    third, digest = encode_write(3, 2, digest, body)
    begun = encode_write(4, 3, digest, bytes(700))[0][:SECTOR_BYTES]
    (path / "journal").mkdir(parents=True)
    for number, content in enumerate(
        (
            segment_of_version_1(1, first, second),
            segment_of_version_1(2, third, begun) if torn else segment_of_version_1(2, third),
            segment_of_version_1(3),
        ),
        1,
    ):
        file_of(path, number).write_bytes(content)


def file_of(path: Path, number: int) -> Path:
    return path / "journal" / f"{number:010d}.segment"


def versions(path: Path) -> list[int]:
    return [
        check_file_head(file_of(path, number).read_bytes(), number)
        for number in segment_names(path)
    ]


@pytest.mark.parametrize("torn", [False, True])
def test_version_1_journal_is_read_without_modification(torn: bool, tmp_path: Path) -> None:
    directory_of_version_1(tmp_path, torn=torn)
    before = {file: file.read_bytes() for file in (tmp_path / "journal").iterdir()}
    found, is_torn = read_back(tmp_path)
    assert (found.node, found.promised, found.entries, found.birth, found.base) == WHOLE
    assert is_torn == torn
    assert before == {file: file.read_bytes() for file in (tmp_path / "journal").iterdir()}


@pytest.mark.parametrize("torn", [False, True])
def test_new_writes_to_a_version_1_journal_use_format_version_2(torn: bool, tmp_path: Path) -> None:
    """The old segments are not written to again, and the preallocated one is recreated."""
    directory_of_version_1(tmp_path, torn=torn)
    old = [file_of(tmp_path, number).read_bytes() for number in (1, 2)]
    storage, recovered = reopened(tmp_path)
    more = log_of(b"d" * 400, b"e" * 400, after=ENTRIES[-1].position)
    storage.commit(records_of(more[:1]))
    storage.close()
    assert versions(tmp_path)[:3] == [1, 1, 2]
    assert [file_of(tmp_path, number).read_bytes() for number in (1, 2)] == old
    assert read_back(tmp_path)[0].entries == (*ENTRIES, *more[:1])
    storage, recovered = reopened(tmp_path)
    assert not recovered.torn
    storage.commit(records_of(more[1:]))
    assert storage.read(1, 5, 10_000) == [*ENTRIES, *more]
    storage.close()
    assert read_back(tmp_path)[0].entries == (*ENTRIES, *more)


@pytest.mark.parametrize("at", [1, 3])
def test_version_1_journal_can_be_compacted(at: int, tmp_path: Path) -> None:
    directory_of_version_1(tmp_path)
    storage, _ = reopened(tmp_path)
    base = base_at(ENTRIES[at - 1].position)
    storage.commit([base])
    storage.close()
    assert versions(tmp_path)[: 4 - at] == ([1, 2] if at == 1 else [2])[: 4 - at]
    storage, recovered = reopened(tmp_path)
    found = contents_of(recovered)
    assert (found.base, found.entries, found.birth) == (base, tuple(ENTRIES[at:]), BOOTSTRAP)
    storage.commit(records_of(log_of(b"d", after=ENTRIES[-1].position)))
    storage.close()
    assert [entry.index for entry in read_back(tmp_path)[0].entries] == list(range(at + 1, 5))


def test_empty_version_1_journal_is_upgraded(tmp_path: Path) -> None:
    (tmp_path / "journal").mkdir()
    file_of(tmp_path, 1).write_bytes(segment_of_version_1(1))
    storage = journal(tmp_path)
    assert storage.recover().node is None
    storage.commit([IDENTITY])
    storage.close()
    assert versions(tmp_path)[0] == 2
    assert read_back(tmp_path)[0].node == IDENTITY.node


def test_version_1_journal_with_torn_first_write_is_upgraded(tmp_path: Path) -> None:
    (tmp_path / "journal").mkdir()
    opening = FirstOpening(NO_HASH, ORIGIN, None, None, BootstrapRecord(None, ()))
    write, _ = encode_write(1, 0, NO_HASH, encode_record(opening, NO_BALLOT) + bytes(600))
    file_of(tmp_path, 1).write_bytes(segment_of_version_1(1, write, cut=SECTOR_BYTES))
    assert read_back(tmp_path)[1], "torn"
    storage, _ = reopened(tmp_path)
    storage.commit([IDENTITY])
    storage.close()
    found, torn = read_back(tmp_path)
    assert (found.node, torn, versions(tmp_path)[:2]) == (IDENTITY.node, False, [1, 2])


@pytest.mark.slow
def test_flipped_bit_in_version_1_journal_is_detected(tmp_path: Path) -> None:
    directory_of_version_1(tmp_path)
    for number in (1, 2, 3):
        data = file_of(tmp_path, number).read_bytes()
        for at in range(0, len(data), 41):
            flipped = data[:at] + bytes((data[at] ^ 1 << at % 8,)) + data[at + 1 :]
            file_of(tmp_path, number).write_bytes(flipped)
            with pytest.raises(CorruptLog):
                read_back(tmp_path)
        file_of(tmp_path, number).write_bytes(data)
    assert read_back(tmp_path)[0].entries == tuple(ENTRIES)
