"""Tests that a peer's configuration follows its installed version."""

from pathlib import Path

import pytest

from benchmarks.peers.programs import version_of
from benchmarks.peers.redis_aof import RedisAof

pytestmark = pytest.mark.slow


def install(directory: Path, monkeypatch: pytest.MonkeyPatch, name: str, says: str) -> None:
    program = directory / name
    program.write_text(f"#!/bin/sh\necho '{says}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(directory), prepend=":")


@pytest.mark.parametrize(
    ("says", "version", "synced"),
    [
        ("Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0", "7.0.15", False),
        ("Redis server v=7.2.4 sha=00000000:0 malloc=jemalloc-5.3.0", "7.2.4", True),
        ("Redis server v=8.0.0 sha=00000000:0 malloc=jemalloc-5.3.0", "8.0.0", True),
    ],
)
def test_redis_waits_for_replica_sync_if_supported(
    says: str, version: str, synced: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Redis must use `WAITAOF` when it is available, rather than the weaker `WAIT`."""
    install(tmp_path, monkeypatch, "redis-server", says)
    redis = RedisAof()
    assert redis.version() == version
    assert ("WAITAOF" in redis.title) is synced
    assert ("in memory" not in redis.promises.durable) is synced


def test_version_of_missing_program_is_empty() -> None:
    assert version_of("no-such-program") == ""
