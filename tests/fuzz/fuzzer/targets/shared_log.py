"""Fuzz target for shared log records. Other programs may publish anything to the same stream."""

from distinv.errors import StorageError
from distinv.sharedlog import records
from distinv.sharedlog.api import LogRecord
from distinv.wire.batch import OpenCommand, encode_batch
from distinv.wire.shared_limits import Limit
from fuzz.fuzzer.target import Decoding, Target

_HEADER = records.Header("shop", 7)
_FIRST = _HEADER.first_entry()
_SENDER = records.Sender(1, 2, "server-1", (("127.0.0.1", 4747),), 1, 2, (Limit(1, 5),))
_BATCH = encode_batch([OpenCommand(3, "till")])
_ENVELOPE = records.Envelope(7, _SENDER, 1, 1, _FIRST.hash, 10**15, 2 * 10**15, 1, _BATCH)


def _take(data: bytes) -> None:
    record, envelope = LogRecord(1, 10**15, data), records.decode_envelope_untrusted(data)
    entry = records.entry_of(record, envelope, _FIRST.position, 0, 1)
    assert records.is_source(record, entry.position)
    if envelope is None:
        records.decode_header_untrusted(data).first_entry()


def _make(seed: int) -> Decoding:
    examples = [records.encode(_HEADER), records.encode(_ENVELOPE)]
    return Decoding(seed, examples, _take, StorageError, packed=False)


TARGETS = (
    Target(
        "records",
        "the header and the records of a shared log",
        (
            "sharedlog.records.decode_envelope_untrusted",
            "sharedlog.records.decode_header_untrusted",
        ),
        _make,
        per_seed=20_000,
    ),
)
