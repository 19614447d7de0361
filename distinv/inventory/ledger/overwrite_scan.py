"""Find a level's newest plain `set_on_hand`, which every correction has to look for.

The landmark candidates of a location include these commands, but also all earlier corrections. The
scan remembers what it has read, so that a run of corrections reads each candidate only once. A
level that has hardly moved since the mistake needs no scan, because its own chain is short.

None of this is replicated state, and no answer depends on what was asked before.
"""

from attrs import Factory, define

from distinv._util.long_work.signs_of_life import report_work
from distinv.inventory.ledger.ledger_table import LedgerTable
from distinv.inventory.protocol.history import Counted, Kind, Record, previous_in_chain
from distinv.inventory.protocol.level_key import LevelKey

_CHAIN_STEPS = 8
"""Number of a level's commands that are read before its location is scanned."""
_CHAIN_LINES = 50
"""The lines of a command from which it is scanned once, instead of being read for each level."""


@define
class _Scanned:
    """The commands from `first` to `last` at one location."""

    first: int
    last: int
    newest: dict[str, int] = Factory(dict)
    """The seq of each SKU's newest overwrite among them."""


class OverwriteScan:
    def __init__(self, ledger: LedgerTable) -> None:
        self._ledger = ledger
        self._by_location: dict[str, _Scanned] = {}

    def newest(self, key: LevelKey, chain: int, first: int, end: int) -> int:
        """Return the seq of a level's newest overwrite from `first` on, or 0 if there is none.

        The overwrite may have been reversed. `chain` is the level's last command in the ledger, and
        `end` is the seq of the current command.
        """
        _, location = key
        scanned = self._by_location.get(location)
        if scanned is not None and scanned.first <= first <= scanned.last:
            return self._scan(key, first, end)  # Only the newest commands are still unread.
        seq = chain
        for _ in range(_CHAIN_STEPS):
            if seq < first:
                return 0
            record = self._ledger.record(seq)
            if record is None:  # pragma: no cover (`first` follows all archived and lost commands)
                break
            if sum([len(effect.lines) for effect in record.effects]) >= _CHAIN_LINES:
                break
            if key in _overwritten_levels(record):
                return seq
            seq = previous_in_chain(record, key) or 0
        return self._scan(key, first, end)

    def _scan(self, key: LevelKey, first: int, end: int) -> int:
        sku, location = key
        scanned = self._by_location.get(location)
        if scanned is None or scanned.last < first:
            scanned = _Scanned(first=end, last=end - 1)
            self._by_location[location] = scanned
        if scanned.last < end - 1:
            for seq in self._ledger.landmark_candidates(location, scanned.last + 1):
                self._read(seq, location, scanned)
            scanned.last = end - 1
        if sku not in scanned.newest and first < scanned.first:
            self._scan_back(key, first, scanned)
        seq = scanned.newest.get(sku, 0)
        return seq if seq >= first else 0

    def _scan_back(self, key: LevelKey, first: int, scanned: _Scanned) -> None:
        """Read older commands, until one overwrites the level or `first` is reached."""
        sku, location = key
        for seq in self._ledger.landmark_candidates(location, first, scanned.first - 1):
            self._read(seq, location, scanned)
            if sku in scanned.newest:
                scanned.first = scanned.newest[sku]
                return
        scanned.first = first

    def _read(self, seq: int | None, location: str, scanned: _Scanned) -> None:
        report_work()
        if seq is None or (record := self._ledger.record(seq)) is None:
            return
        for sku, overwritten_at in _overwritten_levels(record):
            if overwritten_at == location:
                scanned.newest[sku] = max(seq, scanned.newest.get(sku, 0))


def _overwritten_levels(record: Record) -> list[LevelKey]:
    levels = []
    for effect in record.effects:
        if effect.kind == Kind.SET_ON_HAND and not isinstance(effect.subject, Counted):
            levels += [(line.sku, line.location) for line in effect.lines]
    return levels
