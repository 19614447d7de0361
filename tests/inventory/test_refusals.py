"""What stands in the state for a refusal depends on no Python, and on nobody's choice of words."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest
from every_refusal import ACCEPTED_COUNT, LIMITS, commands
from inventory_kit import Log, outcome

from distinv import InventoryStore
from distinv.api import calls
from distinv.api.values import refusal_of
from distinv.errors import InsufficientStock, UpgradeNeeded
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.schema import SCHEMA_VERSION, TABLES_VERSION
from distinv.inventory.protocol import refusals
from distinv.inventory.protocol.compatibility import outcome_for_protocol_2
from distinv.inventory.protocol.outcomes import (
    Accepted,
    Declined,
    Refused,
    Trimmed,
    decode_outcome,
    encode_within,
)
from distinv.inventory.protocol.refusals import Reason, reason_of, text_of
from distinv.wire.batch import Agreement
from distinv.wire.shared_limits import told

SHAKING = "\U0001fae8"
"""A face of Unicode 15: `repr` shows it from Python 3.12 on, and before that its number."""

decode = msgspec.msgpack.Decoder(Declined).decode


def play(face: str, protocol: int) -> tuple[Log, Sequence[bytes]]:
    """The log of `every_refusal`, and the results of what is refused in it."""
    log, results = Log(limits=LIMITS), []
    if protocol > 1:
        log.append(Agreement(protocol, told(LIMITS)))
    session = log.open()
    for number, (now_us, command) in enumerate(commands(face), 1):
        log.now_us = now_us
        applied = log.send(session, number, command)
        accepted = isinstance(outcome(applied), Accepted)
        assert accepted == (number <= ACCEPTED_COUNT), outcome(applied)
        if not accepted:
            results.append(applied.result)
    assert log.machine.problems() == []
    return log, results


def test_the_state_is_the_same_on_every_python() -> None:
    """The digest was computed by Python 3.11, 3.12 and 3.13."""
    log, _ = play(SHAKING, 2)
    assert log.machine.state_digest() == "62484d3269e3dd93183de0742269d32e"


def test_until_all_servers_agree_the_state_is_that_of_the_first_release() -> None:
    """The digest was computed by that release: servers of both are in one cluster meanwhile."""
    log, _ = play("é", 1)
    assert log.machine.state_digest() == "c59c582bb7768623d5b73adf89648e16"


def test_every_reason_has_words_and_occurs() -> None:
    _, results = play(SHAKING, 2)
    declined = [decode(result) for result in results]
    later = {each for each in Reason if each > Reason.SEQ_NUMBER}  # see test_unit_changes.py
    assert {each.reason for each in declined} == set(Reason) - {Reason.INVALID} - later
    assert all(text_of(each.reason, each.values) for each in declined)


def test_other_words_change_nothing_in_the_state(monkeypatch: pytest.MonkeyPatch) -> None:
    log, results = play(SHAKING, 2)
    for reason, (kind, _) in refusals._WORDS.items():
        monkeypatch.setitem(refusals._WORDS, reason, (kind, "Nein."))
    reworded, others = play(SHAKING, 2)
    assert others == results
    assert reworded.machine.state_digest() == log.machine.state_digest()
    refused = decode_outcome(others[0])
    assert isinstance(refused, Refused)
    assert refused.message == "Nein."


def test_clients_of_the_first_release_are_told_the_same() -> None:
    """Their results are the very bytes that it gave them."""
    (_, before), (_, now) = play("é", 1), play("é", 2)
    assert [outcome_for_protocol_2(result) for result in now] == before
    assert [outcome_for_protocol_2(result) for result in before] == before


def test_a_reason_of_a_later_release_is_told_by_the_class_of_the_error() -> None:
    for reason, values in ((9_999, ()), (Reason.NO_ROOM, ("one value too few",))):
        declined = Declined(5, 0, "insufficient_stock", reason, values)
        refused = decode_outcome(msgspec.msgpack.encode(declined))
        assert isinstance(refused, Refused)
        error = refusal_of(refused)
        assert type(error) is InsufficientStock
        assert str(error).startswith("There is not enough stock")


def test_an_error_without_a_reason_has_one_all_the_same() -> None:
    assert reason_of(InsufficientStock("words")) == (Reason.INVALID, ())


def test_a_refusal_that_outgrows_the_limits_keeps_its_code() -> None:
    declined = Declined(5, 7, "unknown_item", Reason.NO_ITEM, ("A" * 100,))
    assert decode_outcome(encode_within(declined, 50)) == Trimmed(5, 7, "unknown_item")


# --- the agreement ------------------------------------------------------------------------------


def test_what_was_recorded_in_words_keeps_them() -> None:
    log = Log()
    session = log.open()
    first = log.send(session, 1, calls.ship({"A": 1}))
    log.append(Agreement(2))
    second = log.send(session, 2, calls.ship({"A": 1}))
    assert outcome(first) == log_result(log, session, 1)
    assert first.result == log.machine.result(session, 1)
    assert second.result == log.machine.result(session, 2)
    told, again = outcome(first), outcome(second)
    assert isinstance(told, Refused)
    assert isinstance(again, Refused)
    assert told.message == again.message
    assert len(second.result) < len(first.result)


def log_result(log: Log, session: int, number: int) -> object:
    result = log.machine.result(session, number)
    assert result is not None
    return decode_outcome(result)


def test_nobody_goes_back_to_an_earlier_protocol() -> None:
    log = Log()
    assert log.machine.agreement.protocol == 1
    log.append(Agreement(2), Agreement(1))
    assert log.machine.agreement.protocol == 2


def test_an_agreement_of_a_later_release_stops_the_server() -> None:
    log = Log()
    with pytest.raises(UpgradeNeeded):
        log.append(Agreement(99))


def test_the_agreement_is_kept_and_tells_earlier_releases_to_stay_away(tmp_path: Path) -> None:
    """They would read the file, and go on in words: another state than the others have."""
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path)))
    log.set_voters()
    log.machine.flush()
    assert version_of(path) == TABLES_VERSION
    log.append(Agreement(2))
    log.machine.close()
    assert version_of(path) == 4
    reopened = StateMachine(str(path))
    assert reopened.agreement == Agreement(2)
    snapshot = reopened.snapshot_writer(tmp_path / "copy")()
    data = snapshot.read(0, snapshot.size_bytes)
    assert StateMachine.from_snapshot(data, snapshot.head).agreement == Agreement(2)
    snapshot.close()
    log.machine = reopened
    log.append(Agreement(3))
    reopened.close()
    assert version_of(path) == SCHEMA_VERSION


def version_of(path: Path) -> int:
    database = sqlite3.connect(path)
    (version,) = database.execute("PRAGMA user_version").fetchone()
    database.close()
    return int(version)


def test_a_store_of_ones_own_needs_nobodys_consent(tmp_path: Path) -> None:
    with InventoryStore(tmp_path / "store.db") as store:
        with pytest.raises(Exception, match=r"There is no item 'A': create it"):
            store.ship({"A": 1})
        assert store.machine.agreement.protocol == 3
    assert version_of(tmp_path / "store.db") == SCHEMA_VERSION
