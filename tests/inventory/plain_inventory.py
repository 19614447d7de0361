"""The inventory as one would write it on a blackboard: dictionaries and nothing else.

Every command is a method with the client's name and arguments; what it answers has the fields of
the client's values. A row is never changed, only replaced by another: so a copy of the tables is a
copy of everything. Times are microseconds.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from copy import copy
from hashlib import sha256
from typing import Any, TypeAlias

from distinv.model import Line

Key: TypeAlias = tuple[str, str]
"""Sku, location."""
Unit: TypeAlias = tuple[str, int]
"""Unit, scale."""
Row: TypeAlias = dict[str, Any]
Operation: TypeAlias = tuple[str, Row]
"""The name of a method, and its arguments."""

KEYS_MAX = 3
KEYS_KEPT_US = 7 * 24 * 3600 * 1_000_000
RESERVATIONS_MAX = 8
"""Lines of open ones."""
COUNTS_MAX = 2

REASONS = {
    "receive": "received",
    "ship": "other",
    "adjust": "correction",
    "set_on_hand": "correction",
    "transfer": "transfer",
    "fulfill": "sold",
    "apply_count": "count",
    "reverse": "correction",
}


class Refused(Exception):
    """The code of an error, and what else it tells."""

    def __init__(self, code: str, **details: Any) -> None:
        super().__init__(code, details)


_TOLD_AS_IT_IS = {
    "open_count": "counts",
    **dict.fromkeys(("reserve", "extend", "commit", "release", "fulfill"), "reservations"),
}
"""By operation: where that stands of which a command tells the present state when its key is used
again."""


class PlainInventory:
    def __init__(self, actor: str) -> None:
        self.actor = actor
        self.seq = 0
        self.time_us = 0
        self.items: dict[str, Row] = {}
        self.places: dict[str, Row] = {"main": {"name": "main", "sellable": True, "version": 0}}
        self.levels: dict[Key, Row] = {}
        self.reservations: dict[int, Row] = {}
        self.counts: dict[int, Row] = {}
        self.counted_in: dict[tuple[int, str], Unit] = {}
        """By stocktake and sku."""
        self.units_since: dict[tuple[int, str], frozenset[Unit]] = {}
        """By seq and sku: every unit that the sku has had since that command moved it."""
        self.points: dict[str, int] = {}
        """At which an item is low."""
        self.signals: dict[str, tuple[bool, bool]] = {}
        """What was told last of such an item: it is low, it is out of stock."""
        self.moves: dict[int, dict[Key, int]] = {}
        """What each accepted command did to on_hand."""
        self.reversed: dict[int, int] = {}
        self.keys: dict[str, tuple[Any, int, int, tuple[Row, Any]]] = {}
        """The payload, seq, time and answer of the command that had it."""
        self.ledger: list[Row] = []
        self.changes: list[Row] = []
        """What whoever watches is told."""
        # And of the command in hand:
        self.step = 0
        """The number of its present operation."""
        self.about: Row = {}
        self.moved: dict[Key, int] = {}
        """Every level that it names, and what it did to on_hand."""
        self.shifts = 0
        """How many levels were shifted so far."""
        self.subjects: list[Row] = []
        """What else it is about: items, reservations, …"""

    # --- commands -----------------------------------------------------------------------------

    def execute(self, operations: Sequence[Operation], key: str | None = None) -> tuple[Row, Any]:
        """The receipt, and what the last operation returns when it is called by itself.

        Both are the refusal if there is one.
        """
        operations = [_spelled_out(*operation) for operation in operations]
        payload = [_payload(*operation) for operation in operations]
        if key in self.keys and self.keys[key][0] == payload:
            receipt, value = self.keys[key][-1]
            again = {**receipt, "replayed": True}
            table = _TOLD_AS_IT_IS.get(operations[-1][0])
            if table is not None:
                value = vars(self)[table][value["id"]]
            return again, again if value is receipt else value
        self.seq += 1
        before = {name: copy(table) for name, table in vars(self).items()}
        try:
            receipt, value = self._apply(operations, key)
        except Refused as refused:
            code, details = refused.args
            refusal = {"code": code, "seq": self.seq, "operation": self.step, **details}
            vars(self).update(before)
            return refusal, refusal
        if key is not None:
            self.keys[key] = payload, self.seq, self.time_us, (receipt, value)
        return receipt, value

    def _apply(self, operations: Iterable[Operation], key: str | None) -> tuple[Row, Any]:
        self.step = 0
        if key in self.keys:
            raise Refused("idempotency_key_reused", original_seq=self.keys[key][1])
        if key is not None and len(self.keys) >= KEYS_MAX:
            raise Refused("too_many_keys")
        self.moved, self.subjects, done = {}, [], []
        for self.step, (name, arguments) in enumerate(operations):
            self.about = {each: arguments.pop(each, None) for each in ("reference", "note")}
            self.about["reason"] = arguments.pop("reason", None) or REASONS.get(name, "")
            self.about["kind"] = name
            shifts = self.shifts
            value = getattr(self, name)(**arguments)
            done.append({**self.about, "names_levels": self.shifts > shifts})
        self.moves[self.seq] = self.moved
        receipt = {
            "seq": self.seq,
            "at": self.time_us,
            "levels": [self.levels[level] for level in self.moved],
            "idempotency_key": key,
            "replayed": False,
            "reservations": [row for row in self.subjects if "expires_at" in row],
        }
        self._tell(done)
        self._signal()
        return receipt, receipt if value is None else value

    def pass_time(self, time_us: int) -> None:
        """What is due by then expires, one after the other."""
        self.time_us = time_us
        held = [row for row in self.reservations.values() if row["state"] == "held"]
        due = sorted((row["expires_at"], row["id"]) for row in held if row["expires_at"] <= time_us)
        for _, number in due:
            self.moved, self.subjects = {}, []
            self.about = {"kind": "expire", "reason": "", "reference": None}
            self._end(self.reservations[number], "expired")
            self._tell([self.about])
        self._signal()
        self.keys = {key: use for key, use in self.keys.items() if use[2] + KEYS_KEPT_US > time_us}

    # --- the catalogue ------------------------------------------------------------------------

    def put_item(self, sku: str, if_version: int | None = None, **given: Any) -> Row:
        new = {"name": "", "unit": "each", "scale": 0, "attributes": {}, "discontinued": False}
        before = self.items.get(sku, new)
        self._compare(before, if_version)
        given = {name: value for name, value in given.items() if value is not None}
        after = {"sku": sku, **before, **given, "version": self.seq}
        if (before["unit"], before["scale"]) != (after["unit"], after["scale"]):
            self._check_empty(0, sku)
            if sku in self.points and before["unit"] != after["unit"]:
                raise Refused("rejected")
            if sku in self.points:
                self.points[sku] = self.points[sku] * 10 ** after["scale"] // 10 ** before["scale"]
        self.items[sku] = after
        for key in [key for key in self.units_since if key[1] == sku]:
            self.units_since[key] |= {self._unit(sku)}
        return self._note(after)

    def delete_item(self, sku: str, if_version: int | None = None) -> None:
        self._compare(self.items.get(sku, {}), if_version)
        if sku not in self.items:
            raise Refused("unknown_item")
        self._check_empty(0, sku)
        self.points.pop(sku, None)
        self.signals.pop(sku, None)
        self._note(self.items.pop(sku))

    def put_location(self, name: str, sellable: bool | None) -> Row:
        if sellable is not None or name not in self.places:
            row = {"name": name, "sellable": sellable is not False, "version": self.seq}
            self.places[name] = row
        return self._note(self.places[name])

    def delete_location(self, name: str) -> None:
        if name == "main":
            raise Refused("invalid_location")
        if name not in self.places:
            raise Refused("unknown_location")
        self._check_empty(1, name)
        self._note(self.places.pop(name))

    def set_thresholds(self, sku: str, reorder_point: int | None) -> None:
        if sku not in self.items:
            raise Refused("unknown_item")
        if reorder_point is None:
            self.points.pop(sku, None)
            self.signals.pop(sku, None)
        else:
            self.points[sku] = reorder_point
            self.signals.setdefault(sku, (False, False))
        self._note(self._low(sku))

    def _unit(self, sku: str) -> Unit:
        return self.items[sku]["unit"], self.items[sku]["scale"]

    def _compare(self, row: Row, version: int | None) -> None:
        current = row.get("version", 0)
        if version not in (None, current):
            raise Refused("stale_version", current=current)

    def _check_empty(self, part: int, name: str) -> None:
        """`part` 0: there is nothing of this sku; 1: nothing at this location."""
        if any(row["on_hand"] for level, row in self.levels.items() if level[part] == name):
            raise Refused("item_not_empty")

    # --- stock --------------------------------------------------------------------------------

    def receive(self, lines: Iterable[Line], location: str) -> None:
        sums = self._sums(lines, location)
        if any(self.items[sku]["discontinued"] for sku, _ in sums):
            raise Refused("item_discontinued")
        self._shift(sums, on_hand=1)

    def ship(self, lines: Iterable[Line], location: str) -> None:
        sums = self._sums(lines, location)
        self._check_sellable(sums)
        self._check_free(sums)
        self._shift(sums, on_hand=-1)

    def adjust(self, lines: Iterable[Line], location: str) -> None:
        sums = self._sums(lines, location)
        self._check_free({level: -delta for level, delta in sums.items()})
        self._shift(sums, on_hand=1)

    def set_on_hand(
        self,
        sku: str,
        quantity: int,
        location: str,
        if_version: int | None = None,
        if_on_hand: int | None = None,
        force: bool = False,
    ) -> None:
        self._check_known(sku, location)
        row = self.level(sku, location)
        if if_version not in (None, row["version"]) or if_on_hand not in (None, row["on_hand"]):
            raise Refused("stale_version", current=row)
        delta = quantity - row["on_hand"]
        self._check_free({(sku, location): -delta})
        self._shift({(sku, location): delta}, on_hand=1)

    def transfer(self, lines: Iterable[Line], source: str, destination: str) -> None:
        sums = self._sums(lines, source)
        for sku, _ in sums:
            self._check_known(sku, destination)
        self._check_free(sums)
        for (sku, _), quantity in sums.items():
            self._shift({(sku, source): quantity}, on_hand=-1)
            self._shift({(sku, destination): quantity}, on_hand=1)

    def reverse(self, seq: int) -> None:
        if seq not in self.moves:
            raise Refused("not_found")
        if seq in self.reversed:
            raise Refused("already_exists")
        back = {level: -delta for level, delta in self.moves[seq].items() if delta}
        for level in back:
            self._check_known(*level)
        if not back:
            raise Refused("invalid_request")
        for sku, _ in back:
            if len(self.units_since[seq, sku]) > 1:
                raise Refused("stale_version", current=self.items[sku]["version"])
        self._check_free({level: -delta for level, delta in back.items()})
        self.reversed[seq] = self.seq
        self._shift(back, on_hand=1)

    # --- reservations -------------------------------------------------------------------------

    def reserve(self, lines: Iterable[Line], location: str, ttl: int) -> Row:
        sums = self._sums(lines, location)
        self._check_sellable(sums)
        self._check_free(sums)
        live = [row for row in self.reservations.values() if row["state"] in ("held", "committed")]
        if sum(len(row["lines"]) for row in live) + len(sums) > RESERVATIONS_MAX:
            raise Refused("rejected")
        self._shift(sums, reserved=1)
        return self._put_reservation(
            {
                "id": len(self.reservations) + 1,
                "state": "held",
                "lines": [
                    {"sku": sku, "quantity": quantity, "location": place}
                    for (sku, place), quantity in sums.items()
                ],
                "expires_at": self.time_us + ttl * 1_000_000,
                "created_at": self.time_us,
                "reference": self.about["reference"],
                "actor": self.actor,
            }
        )

    def extend(self, reservation: int, ttl: int) -> Row:
        row = self._open(reservation)
        if row["state"] == "committed":
            return self._note(row)
        expires_at = max(row["expires_at"], self.time_us + ttl * 1_000_000)
        return self._put_reservation({**row, "expires_at": expires_at})

    def commit(self, reservation: int) -> Row:
        row = self._open(reservation)
        if row["state"] == "committed":
            return self._note(row)
        self._shift(_lines_of(row), reserved=-1, committed=1)
        return self._put_reservation({**row, "state": "committed", "expires_at": None})

    def release(self, reservation: int) -> Row:
        row = self.reservations.get(reservation, {})
        if row.get("state") in ("released", "expired"):
            return self._note(row)
        return self._end(self._open(reservation), "released")

    def fulfill(self, reservation: int) -> Row:
        row = self._open(reservation)
        self.about["reference"] = self.about["reference"] or row["reference"]
        return self._end(row, "fulfilled")

    def _open(self, reservation: int) -> Row:
        if reservation not in self.reservations:
            raise Refused("unknown_reservation")
        row = self.reservations[reservation]
        if row["state"] == "expired":
            raise Refused("reservation_expired", state="expired")
        if row["state"] in ("fulfilled", "released"):
            raise Refused("reservation_closed", state=row["state"])
        return row

    def _end(self, row: Row, state: str) -> Row:
        gone, held = state == "fulfilled", row["state"] == "held"
        self._shift(_lines_of(row), on_hand=-gone, reserved=-held, committed=-(not held))
        return self._put_reservation({**row, "state": state, "expires_at": None})

    def _put_reservation(self, row: Row) -> Row:
        self.reservations[row["id"]] = {**row, "version": self.seq}
        return self._note(self.reservations[row["id"]])

    # --- stocktake ----------------------------------------------------------------------------

    def open_count(self, location: str) -> Row:
        if location not in self.places:
            raise Refused("unknown_location")
        if sum(row["state"] == "open" for row in self.counts.values()) >= COUNTS_MAX:
            raise Refused("rejected")
        row = self._put_count(
            {
                "id": len(self.counts) + 1,
                "location": location,
                "state": "open",
                "lines": [],
                "created_at": self.time_us,
                "reference": self.about["reference"],
            }
        )
        return self._note(row)

    def record_count(self, count: int, lines: Iterable[Line]) -> list[Row]:
        row = self._open_count(count)
        new = []
        for (sku, place), quantity in sorted(_sums(lines, row["location"]).items()):
            self._check_known(sku, place)
            self.counted_in[count, sku] = self._unit(sku)
            expected = self.level(sku, place)["on_hand"]
            variance = quantity - expected
            new.append(
                {"sku": sku, "counted": quantity, "expected": expected, "variance": variance}
            )
        together = {line["sku"]: line for line in row["lines"] + new}
        after = self._put_count({**row, "lines": [together[sku] for sku in sorted(together)]})
        self._note({**after, "lines": new})
        return new

    def apply_count(self, count: int, on_shortage: str) -> None:
        row = self._open_count(count)
        variances = {(line["sku"], row["location"]): line["variance"] for line in row["lines"]}
        for level in variances:
            self._check_known(*level)
        for sku, _ in variances:
            if self._unit(sku) != self.counted_in[count, sku]:
                raise Refused("stale_version", current=self.items[sku]["version"])
        missing = {level: -variance for level, variance in variances.items()}
        self._check_free(missing, besides="committed")
        if on_shortage == "release_held":
            self._release_newest(missing)
        self._check_free(missing)
        self._shift(variances, on_hand=1)
        self._note({**self._put_count({**row, "state": "applied"}), "lines": []})

    def discard_count(self, count: int) -> None:
        row = self._open_count(count)
        self._note({**self._put_count({**row, "state": "discarded"}), "lines": []})

    def _release_newest(self, missing: dict[Key, int]) -> None:
        """Until there is enough: the held ones that help."""
        for _, row in sorted(self.reservations.items(), reverse=True):
            short = {
                each for each, many in missing.items() if self.level(*each)["available"] < many
            }
            if row["state"] == "held" and short & _lines_of(row).keys():
                self._end(row, "released")

    def _open_count(self, count: int) -> Row:
        if count not in self.counts:
            raise Refused("unknown_count")
        if self.counts[count]["state"] != "open":
            raise Refused("already_exists")
        return self.counts[count]

    def _put_count(self, row: Row) -> Row:
        self.counts[row["id"]] = {**row, "version": self.seq}
        return self.counts[row["id"]]

    # --- what they have in common -------------------------------------------------------------

    def level(self, sku: str, location: str) -> Row:
        return self.levels.get((sku, location)) or _level(sku, location, 0, 0, 0, 0)

    def _sums(self, lines: Iterable[Line], home: str) -> dict[Key, int]:
        sums = _sums(lines, home)
        for level in sums:
            self._check_known(*level)
        return sums

    def _check_known(self, sku: str, location: str) -> None:
        if sku not in self.items:
            raise Refused("unknown_item")
        if location not in self.places:
            raise Refused("unknown_location")

    def _check_sellable(self, levels: Iterable[Key]) -> None:
        if not all(self.places[place]["sellable"] for _, place in levels):
            raise Refused("invalid_location")

    def _check_free(self, wanted: dict[Key, int], besides: str = "") -> None:
        """All shortages are told."""
        short = []
        for (sku, place), quantity in wanted.items():
            row = self.level(sku, place)
            free = row["on_hand"] - row["committed"] if besides else row["available"]
            if free < quantity:
                short.append(
                    {"sku": sku, "location": place, "requested": quantity, "available": free}
                )
        if short:
            code = "count_below_committed" if besides else "insufficient_stock"
            raise Refused(code, shortages=short)

    def _shift(
        self, quantities: dict[Key, int], on_hand: int = 0, reserved: int = 0, committed: int = 0
    ) -> None:
        """Each quantity so many times to each count of its level."""
        for (sku, place), many in quantities.items():
            self.shifts += 1
            self.units_since.setdefault((self.seq, sku), frozenset({self._unit(sku)}))
            before = self.level(sku, place)
            self.levels[sku, place] = _level(
                sku,
                place,
                before["on_hand"] + on_hand * many,
                before["reserved"] + reserved * many,
                before["committed"] + committed * many,
                self.seq,
            )
            self.moved[sku, place] = self.moved.get((sku, place), 0) + on_hand * many
            if on_hand:
                self.ledger.append(
                    {
                        "seq": self.seq,
                        "at": self.time_us,
                        "sku": sku,
                        "location": place,
                        "delta": on_hand * many,
                        "on_hand_after": self.levels[sku, place]["on_hand"],
                        "actor": self.actor,
                        "occurred_at": None,
                        **self.about,
                    }
                )

    # --- what is told -------------------------------------------------------------------------

    def _note(self, row: Row) -> Row:
        """The command in hand is about this."""
        self.subjects.append(row)
        return row

    def _tell(self, done: list[Row]) -> None:
        """One change, whatever the number of operations."""
        if any(each["kind"] == "apply_count" for each in done):
            done = [each for each in done if each["kind"] != "release"]  # that belongs to it
        kinds = {each["kind"] for each in done}
        done = [each for each in done if each.get("names_levels")] or done
        reasons, references = ({each[name] for each in done} for name in ("reason", "reference"))
        entries = [row for row in self.ledger if row["seq"] == self.seq]
        self.changes.append(
            {
                "seq": self.seq,
                "at": self.time_us,
                "entries": [] if kinds == {"expire"} else entries,
                "kind": "execute" if len(kinds) > 1 else kinds.pop(),
                "reason": reasons.pop() if len(reasons) == 1 else "",
                "reference": references.pop() if len(references) == 1 else None,
                "lines": [self._line(level, delta) for level, delta in self.moved.items()],
                "subjects": self.subjects,
            }
        )

    def _line(self, level: Key, delta: int) -> Row:
        row = {**self.levels[level], "delta": delta}
        del row["version"]
        return row

    def _signal(self) -> None:
        """Once when an item comes to be low or out of stock, and when it is back."""
        for sku in sorted(self.points):
            row = self._low(sku)
            was_low, was_out = self.signals[sku]
            low, out = row["available"] <= row["reorder_point"], row["available"] == 0
            self.signals[sku] = low, out
            raised = {
                "low_stock": low and not was_low,
                "out_of_stock": out and not was_out,
                "back_in_stock": was_out and not out,
            }
            for kind in [kind for kind, yes in raised.items() if yes]:
                self.changes.append(
                    {
                        "seq": self.seq,
                        "at": self.time_us,
                        "kind": kind,
                        "reason": "",
                        "reference": None,
                        "lines": [],
                        "entries": [],
                        "subjects": [row],
                    }
                )

    def _low(self, sku: str) -> Row:
        free = sum(
            row["available"]
            for (other, place), row in self.levels.items()
            if other == sku and place in self.places and self.places[place]["sellable"]
        )
        return {"sku": sku, "available": free, "reorder_point": self.points.get(sku)}

    def low_stock(self) -> list[Row]:
        rows = [self._low(sku) for sku in sorted(self.points)]
        return [row for row in rows if row["available"] <= row["reorder_point"]]

    def stock(self) -> list[Row]:
        """The levels that commands have named, of what is in the catalogue."""
        return [
            row
            for (sku, place), row in sorted(self.levels.items())
            if sku in self.items and place in self.places
        ]

    def digest(self) -> str:
        sums = dict.fromkeys([sku for sku, _ in self.levels], 0)
        for (sku, _), row in self.levels.items():
            sums[sku] += row["on_hand"]
        rows = sorted([sku, many] for sku, many in sums.items() if many)
        return sha256(json.dumps(rows).encode()).hexdigest()[:16]


def _spelled_out(name: str, arguments: Row) -> Operation:
    """A purchase is a shipment that was sold."""
    if name == "purchase":
        return "ship", {**arguments, "reason": arguments.get("reason") or "sold"}
    return name, dict(arguments)


def _payload(name: str, arguments: Row) -> Operation:
    """What two commands with one key share: not the note, nor how the lines are written."""
    same = {each: value for each, value in arguments.items() if value is not None}
    same.pop("note", None)
    if "lines" in same:
        same["lines"] = _sums(same["lines"], same.pop("location", ""))
    return name, same


def _sums(lines: Iterable[Line], home: str) -> dict[Key, int]:
    sums: dict[Key, int] = {}
    for line in lines:
        level = line.sku, line.location or home
        sums[level] = sums.get(level, 0) + line.quantity
    return sums


def _level(
    sku: str, location: str, on_hand: int, reserved: int, committed: int, version: int
) -> Row:
    return {
        "sku": sku,
        "location": location,
        "on_hand": on_hand,
        "reserved": reserved,
        "committed": committed,
        "version": version,
        "available": on_hand - reserved - committed,
    }


def _lines_of(reservation: Row) -> dict[Key, int]:
    return {(line["sku"], line["location"]): line["quantity"] for line in reservation["lines"]}
