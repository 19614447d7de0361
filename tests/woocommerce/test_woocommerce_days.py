"""Seeded days against the fake web shop. See `tests/support/woocommerce/days.py`.

`WOOCOMMERCE_DAYS=200 WOOCOMMERCE_SEED=1000 pytest --all FILE -s` runs 200 days from that seed, and
prints the number of questions.
"""

import os
from collections import Counter

import anyio
import pytest

from tests.support.sweeps import sweep
from tests.support.woocommerce.days import CHECK_S, Day
from tests.support.woocommerce.linked import linked

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

FIRST = int(os.environ.get("WOOCOMMERCE_SEED", "0"))
DAYS = int(os.environ.get("WOOCOMMERCE_DAYS", "12"))


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture(scope="module")
def totals():
    counted = Counter()
    yield counted
    print(f"\n{dict(counted)}")


@pytest.mark.parametrize("seed", sweep(range(FIRST, FIRST + DAYS), default=1))
async def test_link_agrees_with_the_tally_of_a_day(seed, tmp_path, totals, caplog, monkeypatch):
    monkeypatch.setattr("distinv.woocommerce.rounds.CHECK_S", CHECK_S)
    servers = 3 if seed % 4 == 0 else 1  # A lone server is killed too, and is much cheaper.
    async with linked(tmp_path, servers) as world, anyio.create_task_group() as tasks:
        day = Day(world, tasks, seed)
        await day.run()
    assert not [record for record in caplog.records if record.exc_info]
    totals.update(day.questions, days=1, orders=len(day.sales))
