"""A log of any released protocol gives the stock and the bytes that its release stored.

A server may meet such entries at any time: in its own journal, from its leader or in a shared log.
"""

import subprocess
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from any_release_machine import digest_of
from pinned_logs import load, logs_to_pin, random_log
from released import LATEST, RELEASES, extract

from distinv.errors import StoreDamaged
from distinv.inventory.apply import holds, incoming
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.operations.reservations import hash_of_lines
from distinv.inventory.protocol.outcomes import DecodedRejection, decode_outcome
from distinv.inventory.protocol.rejections import Reason
from distinv.wire.versions import NEWEST_PROTOCOL, Since

HERE = Path(__file__).parent
PINNED = sorted(int(path.stem) for path in (HERE / "protocols").glob("*.json"))
RULES = [
    *("CODED_REJECTIONS", "SIGNALS_AT_ONCE"),
    *("INDEXES", "ORDERS", "UNIQUE_SESSIONS", "UNITS"),
    *("COUNTED_COMMITS", "ONE_COUNT_RULE", "ROW_CHECKSUMS"),
    *("EARLIEST_SHELF", "OWNED_ITEMS", "STAGED_REMOVAL"),
    "REASONS_IN_ANY_CASE",
    "REPORTED_MOVES",
    *("COMMAND_HASHES", "LASTING_KEYS", "COUNT_PARTS"),
    *("ABSORBING_OVERWRITES", "REASON_AFTER_COUNT", "RECOVERY_SIGNALS"),
    *("TRANSFERS_SPARE_BACKORDERS", "NO_FUTURE_ARRIVALS"),
    *("CORRECTED_KITS", "UNPACKED_RETURNS", "ONE_OPEN_LINE"),
]
"""The features that change what the pinned logs store, before their protocol and from it on."""
UNRELEASED_RULES = []
"""The same for the unreleased protocol, which has no pinned log yet."""


def _change_and_lose_memo(transaction, row, change=holds._change, **fields):
    return change(transaction, row, **{"memo": b"", **fields})


BROKEN_RULES = {
    "a memo survives changes": (7, "apply.holds._change", _change_and_lose_memo),
    "a memo counts as lines": (7, "protocol.outcomes.MEMO_BYTES_PER_LINE", 1 << 20),
    "a memo needs its reservation": (
        7,
        "apply.holds._newest_changed",
        lambda transaction: transaction.tables.reservations.rows.last,
    ),
    "missing units become a shortfall": (
        8,
        "apply.shortfalls.cover_or_check",
        lambda _, wanted, check: check(wanted),
    ),
    "freed units pay off a shortfall": (8, "apply.execution.pay_off", lambda _: None),
    "a transfer can be reported": (9, "protocol.commands.Transfer.happened_since", None),
    "an adjustment can be reported": (9, "protocol.commands.Adjust.happened_since", None),
    "a kit moves its parts": (10, "apply.execution.with_parts", lambda _, operation, __: operation),
    "a kit keeps its parts": (10, "apply.operations.next_part_set", lambda *_: None),
    "a part is no kit": (10, "apply.operations.check_no_part", lambda *_: None),
    "a checkout owns its order": (10, "apply.holds._check_may_change", lambda *_: None),
    "an amendment needs the lines as read": (
        10,
        "apply.holds.hash_of_lines",
        lambda _: hash_of_lines([("A", "main", 2)]),
    ),
    "a key belongs to its credential": (10, "apply.execution.has_shared_key", lambda _: True),
    "a write-off is no shipment": (11, "apply.returns.meaning_of", lambda _: ""),
    "a return counts for its own order": (
        11,
        "apply.returns._returns_of_others",
        lambda *_: Counter(),
    ),
    "a received return is not taken back": (11, "apply.returns._receives_for", lambda *_: False),
    "received units keep their unit": (
        11,
        "apply.incoming._line_in_current_unit",
        lambda row, item: row.lines.get(item.sku, incoming.NO_LINE),
    ),
    "a checked command books goods once": (12, "apply.execution.Since.BOOKED_ONCE", 13),
    "a command of 3.0 is not checked": (12, "apply.execution.SessionCommand.books_once", True),
}
"""Rules that come with an operation or a log command, and so change no earlier log.

Each has its protocol, a name in `distinv.inventory`, and a value for that name that breaks it.
"""
UNRELEASED_BROKEN_RULES = {}
"""The same for the unreleased protocol."""
REJECTIONS_OF_PROTOCOL_12 = {
    reason for reason in Reason if Reason.RETURN_WAS_RECEIVED <= reason <= Reason.INCOMING_VERSION
}


def replays_as_pinned(protocol: int) -> bool:
    try:
        return all(digest_of(log.entries) == log.digest for log in load(protocol))
    except StoreDamaged:  # A rule has used a table that the protocol lacks.
        return False


def digests_of_release(commit: str, logs: list, folders: pytest.TempPathFactory) -> list[str]:
    printed = subprocess.check_output(
        [sys.executable, HERE / "any_release_machine.py"],
        input=msgspec.msgpack.encode(logs),
        env={"PYTHONPATH": str(extract(commit, folders))},
    )
    return printed.decode().split()


@pytest.mark.every_case
@pytest.mark.parametrize("protocol", PINNED)
def test_pinned_logs_give_their_digests(protocol: int) -> None:
    assert replays_as_pinned(protocol), f"a rule of protocol {protocol} has changed"


def test_pinned_logs_of_protocol_12_reach_each_of_its_rejections() -> None:
    outcomes = []
    for log in load(12):
        with closing(StateMachine()) as machine:
            results = [applied.result for entry in log.entries for applied in machine.apply(entry)]
        outcomes += [decode_outcome(result) for result in results if result]
    reached = {outcome.reason for outcome in outcomes if isinstance(outcome, DecodedRejection)}
    assert reached >= REJECTIONS_OF_PROTOCOL_12


@pytest.mark.slow
@pytest.mark.parametrize("rule", [*RULES, *UNRELEASED_RULES])
def test_pinned_logs_fail_without_the_rule_that_a_feature_replaced(rule: str, monkeypatch) -> None:
    earlier = getattr(Since, rule) - 1
    monkeypatch.setattr(Since, rule, earlier)
    assert not replays_as_pinned(earlier)


@pytest.mark.slow
@pytest.mark.parametrize("rule", RULES)
def test_pinned_logs_fail_without_a_feature_of_their_protocol(rule: str, monkeypatch) -> None:
    protocol = getattr(Since, rule)
    monkeypatch.setattr(Since, rule, protocol + 1)
    assert not replays_as_pinned(protocol)


@pytest.mark.slow
@pytest.mark.parametrize("rule", BROKEN_RULES)
def test_pinned_logs_fail_with_a_broken_rule_of_an_operation(rule: str, monkeypatch) -> None:
    protocol, name, broken = BROKEN_RULES[rule]
    monkeypatch.setattr(f"distinv.inventory.{name}", broken)
    assert not replays_as_pinned(protocol)


@pytest.mark.slow
@pytest.mark.parametrize("rule", [*UNRELEASED_RULES, *UNRELEASED_BROKEN_RULES])
def test_logs_to_pin_reach_the_unreleased_rules(rule: str, monkeypatch) -> None:
    logs = logs_to_pin(NEWEST_PROTOCOL)
    digests = [digest_of(entries) for entries in logs]
    if rule in UNRELEASED_RULES:
        monkeypatch.setattr(Since, rule, NEWEST_PROTOCOL + 1)
    else:
        _, name, broken = UNRELEASED_BROKEN_RULES[rule]
        monkeypatch.setattr(f"distinv.inventory.{name}", broken)
    assert [digest_of(entries) for entries in logs] != digests


def test_logs_of_each_protocol_are_tried_without_one_of_its_rules() -> None:
    introduced = {getattr(Since, rule) for rule in RULES}
    broken = {protocol for protocol, _, _ in BROKEN_RULES.values()}
    assert introduced | broken == set(PINNED) - {1}  # Protocol 2 has replaced rules of the first.


@pytest.mark.slow
@pytest.mark.parametrize("protocol", RELEASES)
def test_pinned_digests_are_those_of_the_released_source(protocol: int, tmp_path_factory) -> None:
    logs = load(protocol)
    # Release 0.1 cannot run the script, so 0.2 speaks for its protocol.
    for commit in RELEASES[max(protocol, 2)], LATEST:
        digests = digests_of_release(commit, [log.entries for log in logs], tmp_path_factory)
        assert digests == [log.digest for log in logs], commit


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_old_servers_store_the_same_bytes_under_their_protocols(seed: int, tmp_path_factory):
    logs = [random_log(seed, protocol) for protocol in RELEASES]
    today = [digest_of(entries) for entries in logs]
    for newest, commit in [*RELEASES.items()][1:]:
        assert digests_of_release(commit, logs[:newest], tmp_path_factory) == today[:newest], commit


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_upgraded_log_stores_the_same_bytes_as_in_the_last_release(seed: int, tmp_path_factory):
    newest = max(RELEASES)
    logs = [random_log(seed, newest, first=first) for first in range(1, newest)]
    today = [digest_of(entries) for entries in logs]
    assert digests_of_release(LATEST, logs, tmp_path_factory) == today
