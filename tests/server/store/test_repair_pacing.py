"""The pauses between the steps of a scrub, and between consecutive repairs."""

import pytest
from support.server.repair_kit import RepairCluster, scrub_now


@pytest.mark.slow
def test_scrub_takes_short_steps_until_its_pass_is_complete(monkeypatch):
    shop = RepairCluster(1, voters=1)
    server = shop.leader
    steps = [False, False, True, False]
    monkeypatch.setattr(type(server.machine), "scrub", lambda machine: steps.pop(0))
    scrub_now(server)
    server.engine.repair.due_at = 0
    server.wake()
    shop.run(5 * shop.timing.scrub_step_us)
    assert steps == [False]


def test_pause_between_repairs_doubles_and_starts_over_after_a_quiet_time():
    shop = RepairCluster(1, voters=1)
    repair = shop.leader.engine.repair

    def pause_after_repair(now):
        repair.on_damage("a bad disk")
        repair.on_installing(now)
        return repair._fetch_at - now

    first_us = shop.timing.compare_us
    assert [pause_after_repair(shop.now) for _ in range(3)] == [
        first_us,
        2 * first_us,
        4 * first_us,
    ]
    much_later = repair._fetch_at + shop.timing.snapshot_rest_ceiling_us + 1
    assert pause_after_repair(much_later) == first_us
