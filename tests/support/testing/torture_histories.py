"""Recorded calls and their results, as input for the torture test's checker."""

from hashlib import sha256
from typing import Any

from distinv.testing.torture.history import Call

History = list[Call]


def call(
    client: str,
    times: tuple[int, int | None],
    operation: str,
    arguments: dict[str, Any],
    answer: dict[str, Any],
    seq: int | None = None,
) -> Call:
    return Call(client, *times, operation, arguments, answer, seq)


def done(seq: int, *levels: tuple[str, str, int], **more: Any) -> dict[str, Any]:
    return {"outcome": "accepted", "levels": [[*level, seq] for level in levels], **more}


def lines(reference: str, key: str = "", **quantities: int) -> dict[str, Any]:
    found: dict[str, Any] = {"lines": quantities, "reference": reference}
    return found | ({"key": key} if key else {})


SHORT = {"outcome": "refused", "code": "insufficient_stock", "shortages": [["a", "main", 9, 5]]}


def valid_history() -> History:
    """Return a valid history that contains each kind of legitimate outcome."""
    return [
        call("desk", (0, 1), "put_item", {"sku": "a"}, done(1), 1),
        call("desk", (2, 4), "receive", lines("R1", a=10), done(2, ("a", "main", 10)), 2),
        call("till", (5, 8), "ship", lines("R2", a=3), done(3, ("a", "main", 7)), 3),
        # The caller does not learn this outcome, so the audit resolves it.
        call("till", (9, 20), "ship", lines("R3", a=2), {"outcome": "unknown", "key": "7:3"}),
        call("desk", (21, 25), "ship", lines("R4", a=9), SHORT, 5),
        call("shelf", (22, 24), "levels", {"keys": [["a", "main"]]}, value(("a", "main", 5, 4)), 5),
        # A local read may be stale.
        call(
            *("shelf", (26, 27), "levels"),
            {"keys": [["a", "main"]], "read": "local", "min_seq": 2},
            *(value(("a", "main", 7, 3)), 3),
        ),
        # A customer crashes and retries twice with the same key.
        call("who", (28, None), "ship", lines("R5", "k5", a=1), {"outcome": "abandoned"}),
        call("who.2", (30, 31), "ship", lines("R5", "k5", a=1), replay(6, ("a", "main", 4)), 6),
        call("who.3", (32, 33), "ship", lines("R5", "k5", a=1), replay(6, ("a", "main", 4)), 6),
        # Only the ledger reveals the outcome of R6, and the outcome of R7 stays unknown.
        call("till", (34, None), "receive", lines("R6", a=1), {"outcome": "abandoned"}),
        call("desk", (35, None), "ship", lines("R7", a=99), {"outcome": "abandoned"}),
        call(
            *("desk", (40, 41), "transfer"),
            {"lines": {"a": 1}, "source": "main", "destination": "van", "reference": "R8"},
            {"outcome": "refused", "code": "unknown_location"},
            9,
        ),
        call("desk", (42, 43), "ship", lines("R9", a=1), {"outcome": "unavailable", "code": "x"}),
        call("audit", (50, 51), "resolve", {"key": "7:3"}, done(4, ("a", "main", 5)), 4),
        call(
            *("audit", (52, 53), "ledger", {"after": None, "limit": 4}),
            {
                "outcome": "value",
                "entries": [
                    [2, "a", "main", 10, 10, "receive", "R1"],
                    [3, "a", "main", -3, 7, "ship", "R2"],
                    [4, "a", "main", -2, 5, "ship", "R3"],
                    [6, "a", "main", -1, 4, "ship", "R5"],
                ],
                "next": [6, 0],
            },
            9,
        ),
        call(
            *("audit", (54, 55), "ledger", {"after": [6, 0], "limit": 4}),
            {"outcome": "value", "entries": [[7, "a", "main", 1, 5, "receive", "R6"]]},
            9,
        ),
        call(
            *("audit", (56, 56), "servers", {}),
            {"outcome": "value", "servers": [server("server-1"), server("server-2")]},
        ),
    ]


def value(*levels: tuple[str, str, int, int]) -> dict[str, Any]:
    return {"outcome": "value", "levels": [list(level) for level in levels]}


def replay(seq: int, *levels: tuple[str, str, int]) -> dict[str, Any]:
    return done(seq, *levels, replayed=True)


FIVE_A = sha256(b'[["a", 5]]').hexdigest()[:16]


def server(name: str, digest: str = FIVE_A) -> dict[str, Any]:
    return {"name": name, "seq": 9, "digest": digest, "state_digest": "s"}
