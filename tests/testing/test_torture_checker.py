"""The history checker accepts a valid history and detects each kind of anomaly."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from support.testing.torture_histories import (
    SHORT,
    History,
    call,
    done,
    lines,
    replay,
    server,
    valid_history,
    value,
)

from distinv.errors import ConfigError
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.testing.torture.checker import check
from distinv.testing.torture.clients.recorder import _failed
from distinv.testing.torture.history import read_history, write_history


def test_checker_accepts_a_valid_history() -> None:
    result = check(valid_history())
    assert [problem.text for problem in result.problems] == []
    assert [each.reference for each in result.evidence.unplaced] == ["R7"]
    assert result.evidence.last_seq == 9


def change(history: History, reference: str, **changes: Any) -> History:
    """Return the history with changes to the last call with this reference, operation or client."""
    found = [
        each
        for each in history
        if reference in (each.reference, each.operation, each.client) and each.end is not None
    ]
    assert found, reference
    return [
        msgspec.structs.replace(each, **changes) if each is found[-1] else each for each in history
    ]


def row(seq: int, reference: str, *, delta: int = -3, after: int = 7) -> list[Any]:
    return [seq, "a", "main", delta, after, "ship", reference]


def with_rows(history: History, edit: Callable[[list[Any]], None]) -> History:
    """Return the history with `edit` applied to the rows of the ledger's first page."""
    (page,) = [each for each in history if each.arguments.get("after", 0) is None]
    entries = [list(entry) for entry in page.answer["entries"]]
    edit(entries)
    changed = msgspec.structs.replace(page, answer=page.answer | {"entries": entries})
    return [changed if each is page else each for each in history]


def without(history: History, client: str) -> History:
    return [each for each in history if each.client != client]


ANOMALIES: dict[str, tuple[str, Callable[[History], History]]] = {
    "an acknowledged command is not in the ledger": (
        "lost",
        lambda history: with_rows(history, lambda rows: rows.remove(row(3, "R2"))),
    ),
    "a command reported as failed took effect": (
        "lost",
        lambda history: with_rows(history, lambda rows: rows.append(row(8, "R9"))),
    ),
    "a sale is in the ledger twice": (
        "twice",
        lambda history: with_rows(history, lambda rows: rows.append(row(8, "R2", after=2))),
    ),
    "two commands have the same seq": (
        "twice",
        lambda history: change(history, "R4", answer=done(3, ("a", "main", 7)), seq=3),
    ),
    "a key took effect twice": (
        "twice",
        lambda history: change(history, "who.3", answer=done(8, ("a", "main", 3)), seq=8),
    ),
    "a command without a key is reported as replayed": (
        "answer",
        lambda history: change(history, "R2", answer=replay(3, ("a", "main", 7))),
    ),
    "a level differs from the replay": (
        "answer",
        lambda history: change(history, "R2", answer=done(3, ("a", "main", 8))),
    ),
    "a level has the wrong version": (
        "answer",
        lambda history: change(
            history, "R2", answer={"outcome": "accepted", "levels": [["a", "main", 7, 2]]}
        ),
    ),
    "a sale is rejected despite sufficient stock": (
        "answer",
        lambda history: change(history, "R4", arguments=lines("R4", a=5)),
    ),
    "a sale is accepted despite insufficient stock": (
        "answer",
        lambda history: change(history, "R4", answer=done(5, ("a", "main", 0))),
    ),
    "a rejection has the wrong code": (
        "answer",
        lambda history: change(
            history, "R4", answer={"outcome": "refused", "code": "stale_version", "current": 5}
        ),
    ),
    "a shortage has the wrong quantity": (
        "answer",
        lambda history: change(history, "R4", answer=SHORT | {"shortages": [["a", "main", 9, 4]]}),
    ),
    "a key resolves to two different outcomes": (
        "answer",
        lambda history: [
            *history,
            call("audit", (60, 61), "resolve", {"key": "7:3"}, {"outcome": "none"}),
        ],
    ),
    "a command began after a higher seq was returned": (
        "order",
        lambda history: change(history, "R2", start=26, end=28),
    ),
    "a resolved command began after a higher seq was returned": (
        "order",
        lambda history: change(history, "R3", start=26, end=28),
    ),
    "a linearizable read is stale": (
        "read",
        lambda history: change(
            history,
            "R9",
            client="shelf",
            operation="levels",
            start=44,
            end=45,
            seq=5,
            arguments={"keys": [["a", "main"]]},
            answer=value(("a", "main", 5, 4)),
        ),
    ),
    "a read returns a value that never existed": (
        "read",
        lambda history: change(history, "shelf", answer=value(("a", "main", 6, 3))),
    ),
    "a local read is older than its min_seq": (
        "read",
        lambda history: change(history, "shelf", answer=value(("a", "main", 10, 2)), seq=1),
    ),
    "a client's commands are reordered": (
        "client",
        lambda history: sorted(
            change(history, "R2", start=10, end=21), key=lambda each: each.start
        ),
    ),
    "the ledger has the wrong quantities": (
        "ledger",
        lambda history: with_rows(history, lambda rows: rows.__setitem__(1, row(3, "R2", after=6))),
    ),
    "the ledger has the wrong reference": (
        "ledger",
        lambda history: with_rows(history, lambda rows: rows.__setitem__(1, row(3, "R99"))),
    ),
    "the ledger contains a command that no client sent": (
        "ledger",
        lambda history: with_rows(history, lambda rows: rows.append(row(8, "R77"))),
    ),
    "a seq belongs to no command": (
        "gap",
        lambda history: [each for each in history if each.reference != "R7"],
    ),
    "servers end in different states": (
        "servers",
        lambda history: change(
            history,
            "servers",
            answer={"outcome": "value", "servers": [server("server-1"), server("2", "x")]},
        ),
    ),
    "the final stock differs from the replay": (
        "servers",
        lambda history: change(
            history, "servers", answer={"outcome": "value", "servers": [server("1", "x")]}
        ),
    ),
    "the ledger was not read to the end": (
        "history",
        lambda history: [each for each in history if each.arguments.get("after") != [6, 0]],
    ),
    "the ledger was not read at all": ("history", lambda history: without(history, "audit")),
    "a client receives an internal error": (
        "client",
        lambda history: change(history, "R9", answer={"outcome": "error", "code": "bad_datagram"}),
    ),
    "a command has no lines": (
        "history",
        lambda history: change(history, "R2", arguments={"reference": "R2"}),
    ),
    "a command has malformed lines": (
        "history",
        lambda history: change(history, "R2", arguments={"reference": "R2", "lines": [1]}),
    ),
}


@pytest.mark.parametrize("anomaly", ANOMALIES)
def test_checker_detects_anomaly(anomaly: str) -> None:
    kind, corrupt = ANOMALIES[anomaly]
    problems = check(corrupt(valid_history())).problems
    assert kind in [problem.kind for problem in problems], problems


def test_problem_report_lists_the_calls_involved() -> None:
    history = ANOMALIES["a linearizable read is stale"][1](valid_history())
    (problem,) = check(history).problems
    assert problem.text == (
        "the call returned seq 5, but an earlier call had already returned seq 9"
    )
    assert [(each.client, each.seq) for each in problem.calls] == [("shelf", 5), ("desk", 9)]


def test_history_file_round_trips(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    write_history(path, valid_history())
    assert read_history(path) == valid_history()
    assert len(path.read_text("utf-8").splitlines()) == len(valid_history())


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("{", "history.jsonl:2: invalid call"),
        ("[]", "history.jsonl:2: invalid call"),
        ('{"client": "a"}', "missing required field"),
        (
            '{"client":"a","start":1,"end":2,"operation":"ship","arguments":{},"answer":{}}',
            "the outcome must be one of accepted, refused",
        ),
        (
            '{"client":"a","start":3,"end":2,"operation":"ship","arguments":{},'
            '"answer":{"outcome":"accepted"}}',
            "the call ends before it starts",
        ),
        (
            '{"client":"a","start":1,"end":2,"operation":"ledger","arguments":{},'
            '"answer":{"outcome":"value","entries":[[1,"a"]]}}',
            "invalid answer field: Expected `array` of length 7",
        ),
        (
            '{"client":"a","start":1,"end":2,"operation":"levels","arguments":{},'
            '"answer":{"outcome":"value"}}',
            "invalid answer field: Expected `array`, got `null`",
        ),
    ],
)
def test_read_history_rejects_a_malformed_line(tmp_path: Path, line: str, complaint: str) -> None:
    path = tmp_path / "history.jsonl"
    write_history(path, valid_history()[:1])
    with path.open("a") as file:
        file.write(line + "\n")
    with pytest.raises(ConfigError, match=complaint.replace(".", r"\.")):
        read_history(path)


@pytest.mark.parametrize(
    ("operation", "arguments", "complaint"),
    [
        (
            "frobnicate",
            {},
            "unknown operation 'frobnicate'; expected one of put_item, put_location",
        ),
        ("put_item", {}, "missing required field `sku`"),
        ("put_location", {"name": 1}, r"Expected `str`, got `int` - at `\$\.name`"),
        ("ship", {"lines": [1]}, r"Expected `object`, got `array` - at `\$\.lines`"),
        ("ship", {"lines": {"a": "1"}}, r"Expected `int`, got `str` - at `\$\.lines"),
        ("receive", {"lines": {"a": 1}, "location": None}, r"got `null` - at `\$\.location`"),
        ("set_on_hand", {"sku": "a"}, "missing required field `quantity`"),
        ("transfer", {"lines": {"a": 1}, "source": "main"}, "required field `destination`"),
        ("execute", {"operations": [{"operation": "put_item", "arguments": {}}]}, "put_item"),
        ("execute", {"operations": [{"operation": "ship", "arguments": {}}]}, "field `lines`"),
        ("levels", {"keys": ["a"]}, "Expected `array`, got `str`"),
        ("levels", {"keys": [], "read": "old"}, "Invalid enum value 'old'"),
        ("resolve", {}, "missing required field `key`"),
    ],
)
def test_read_history_reports_invalid_arguments_with_line_number(
    tmp_path: Path, operation: str, arguments: dict[str, Any], complaint: str
) -> None:
    path = tmp_path / "history.jsonl"
    asked = call("a", (1, None), operation, arguments, {"outcome": "abandoned"})
    write_history(path, [*valid_history()[:1], asked])
    with pytest.raises(ConfigError, match=rf"history\.jsonl:2: .*{complaint}"):
        read_history(path)


def test_history_allows_invalid_arguments_if_the_command_was_never_sent(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    refused = {"outcome": "refused", "code": "invalid_request"}
    history = [*valid_history(), call("a", (60, 61), "ship", {"lines": {"a": 0.5}}, refused)]
    write_history(path, history)
    assert check(read_history(path)).ok


def test_read_history_reports_a_missing_file(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"cannot read the history .*: No such file"):
        read_history(tmp_path / "none")


def test_only_a_command_that_reads_history_may_be_rejected_for_its_length() -> None:
    history, (answer, _) = valid_history(), _failed(error_of(Reason.HISTORY_TOO_LONG))
    undo = {"operations": [{"operation": "reverse", "arguments": {"seq": 3}}], "reference": "R4"}
    history[4] = call("desk", (21, 25), "execute", undo, answer, 5)
    assert check(history).ok
    history[4] = call("desk", (21, 25), "ship", lines("R4", a=9), answer, 5)
    assert not check(history).ok
