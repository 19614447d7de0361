"""Idempotency keys last until their history is archived, unless a limit gives them an expiry."""

import math
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from support.inventory.archiving import archive_call
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.config import SECOND, Limits
from distinv.errors import ConfigError, InvalidRequest
from distinv.inventory.ledger.ledger_index import SHARDS, key_hash
from distinv.testing import MemoryCluster
from distinv.wire.shared_limits import encode_limits, named_limits

DAY_US = 24 * 3_600 * SECOND


def stocked(path: Path | str = ":memory:", **options: Any) -> TillLog:
    log = TillLog(path, session_kept_us=math.inf, **options)
    log.stock(MUG=1)
    return log


def is_replayed(log: TillLog, key: str) -> bool:
    return log.run(calls.receive({"MUG": 100}, idempotency_key=key)).replayed


@pytest.mark.parametrize(
    ("options", "lasts"),
    [
        ({}, True),
        ({"keys_max": math.inf}, True),
        ({"keys_max": 5, "keys_kept_us": math.inf}, True),
        ({"protocol": 9, "keys_kept_us": 2**62}, True),
        ({"protocol": 9}, False),
        ({"keys_max": 5}, False),
        ({"keys_kept_us": 7 * DAY_US}, False),
    ],
)
def test_key_outlasts_a_week_unless_a_limit_or_the_protocol_ends_it(
    options: dict[str, Any], lasts: bool
) -> None:
    with stocked(**options) as log:
        assert not is_replayed(log, "PO-7")
        log.wait(6 * DAY_US)
        assert is_replayed(log, "PO-7")
        log.wait(2 * DAY_US)
        assert is_replayed(log, "PO-7") is lasts
        assert log.machine.problems() == []


def test_upgrade_keeps_the_live_keys_and_revives_no_expired_one(tmp_path: Path) -> None:
    with stocked(tmp_path / "store", protocol=9) as log:
        is_replayed(log, "expired")
        log.wait(4 * DAY_US)
        is_replayed(log, "live")
        log.wait(4 * DAY_US)
        log.configure(10, session_kept_us=math.inf)
        log.reopen()
        log.wait(400 * DAY_US)
        assert is_replayed(log, "live")
        assert not is_replayed(log, "expired")
        assert log.machine.problems() == []


def test_archive_keeps_the_last_seven_days_and_forgets_the_keys_before() -> None:
    with stocked() as log:
        is_replayed(log, "old")
        archive = archive_call(log.machine, log.machine.seq)
        log.wait(7 * DAY_US - SECOND)
        is_replayed(log, "new")
        assert log.rejection(archive).reason == "too_recent"
        log.wait(SECOND)
        log.run(archive)
        assert is_replayed(log, "new")
        assert not is_replayed(log, "old")


def test_archive_makes_room_in_a_full_table_of_lasting_keys() -> None:
    with stocked(keys_max=1, keys_kept_us=math.inf) as log:
        is_replayed(log, "old")
        log.wait(7 * DAY_US)
        assert log.rejection(calls.receive({"MUG": 1}, idempotency_key="new")).reason == "keys_full"
        log.archive()
        assert not is_replayed(log, "new")
        assert log.machine.problems() == []


@pytest.mark.slow
def test_key_index_drops_archived_keys(tmp_path: Path) -> None:
    def is_indexed(key: str) -> bool:
        log.machine.flush()
        with closing(sqlite3.connect(log.machine.path)) as database:
            rows = database.execute("SELECT * FROM key_index").fetchall()
        return any(key_hash(key) in row[1] for row in rows)

    def take_steps(count: int) -> None:
        for _ in range(count // SHARDS):
            log.append(*[log.numbered(calls.receive({"MUG": 1})) for _ in range(SHARDS)])
            log.machine.flush()

    with stocked(tmp_path / "store", index_step_rows=1) as log:
        is_replayed(log, "old")
        take_steps(2 * SHARDS)
        assert is_indexed("old")
        log.wait(7 * DAY_US)
        log.archive()
        while log.machine.due_us is not None:
            log.wait(SECOND)
        take_steps(16 * SHARDS)
        assert not is_indexed("old")


def test_seven_days_are_encoded_as_earlier_releases_do_until_protocol_10() -> None:
    week = Limits(keys_kept_us=7 * DAY_US)
    assert encode_limits(week, 9) == ()
    assert [limit.value for limit in encode_limits(week, 10)] == [7 * DAY_US]


def test_limit_change_cannot_name_the_default_of_keys_kept_us() -> None:
    with pytest.raises(ConfigError, match="set keys_kept_us to inf"):
        named_limits({"keys_kept_us": Limits().keys_kept_us})


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("change", [{"keys_max": 1_000}, {"keys_kept_us": 90 * DAY_US}])
async def test_limit_that_ends_lasting_keys_needs_a_confirmation(change: dict[str, int]) -> None:
    async with MemoryCluster(1) as shop, shop.client() as client:
        await client.put_item("MUG")
        with pytest.raises(InvalidRequest, match="permanently forgets"):
            await client.limits(**change)
        limits = await client.limits(confirmed=True, **change)
        assert limits["keys_kept_us"] == change.get("keys_kept_us", 7 * DAY_US)
