"""Tests that the benchmarks page and report match the suite's peer descriptions and settings."""

from __future__ import annotations

import pytest
from documents import DOCS, table

from benchmarks.peers import PEERS, STOCK_SYSTEMS
from benchmarks.peers.postgresql import SETTINGS
from benchmarks.peers.redis_aof import RedisAof


def test_report_lists_every_peer_with_its_guarantees(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # The page covers newer versions in prose.
    monkeypatch.setattr(RedisAof, "version", lambda peer: "7.0.15")
    columns = ("Setup", "Durability when acknowledged", "Linearizable", "Exactly once")
    rows = table(DOCS / "benchmarks/report.md", ("System", "Version", *columns))
    documented = [tuple(row[column] for column in ("System", *columns)) for row in rows]
    assert documented == [
        (f"`{name}`", peer.title, promises.durable, promises.linearizable, promises.once)
        for name, peer in (STOCK_SYSTEMS | PEERS).items()
        for promises in [peer.promises]
    ]


def test_benchmarks_page_lists_every_postgresql_setting() -> None:
    documented = [
        tuple(row.values())
        for row in table(DOCS / "run/benchmarks.md", ("Setting", "Value", "Reason"))
    ]
    assert documented == [
        (f"`{name}`", f"`{value}`", why) for name, (value, why) in SETTINGS.items()
    ]
