"""Goods are booked once, whichever way they are entered.

A history has purchase orders, shipments, sales, backorders, counts and reversed deliveries, at two
locations and with a kit. A clerk enters each delivery and return through Python, HTTP, the page or
a file, and often once more. A count may find the goods first. The clerk answers each question and
refusal truthfully, with one of the answers that it offers. After each event, the books must agree
with `arrivals/tally.py`.

An entry is *ordinary* if no entry or count has had its goods before, the goods are at their
record's location and are no second pallet, and neither its time nor its dispatch is wrong. Such an
entry may meet only these questions:

- Those that an import of 3.0 already asked.
- Which record it belongs to, if it names none and one expects some of its items. An import with
  `against="auto"` names none.
- Whether a count included it, if a count since its record began has found a surplus of its items.

The model leaves out the entries that distinv cannot recognize. docs/reference/entry-limits.md
lists the first five:

1. A delivery is entered again by hand only against its record, and only if it has a note number or
   the record is finished. It is imported again only if it has a number or names its record.
2. Two deliveries with equal lines are not both without a number. A second pallet, which has the
   number and the lines of the first, is entered by hand, because an import would skip it.
3. A return is entered again by `take_back` only after a file, or if it is the whole order. It is
   entered again on the page only if it is the whole order, and the first entry was `take_back` or
   the page. It is never entered again by `receive`.
4. Counted goods without a record, including returns, are entered by hand only with their time. So
   is the arrival of a shipment whose dispatch is entered after it.
5. A `take_back` waits until the five-minute rule cannot put it after a count.
6. `against="auto"` is not used for a part of a shipment, or for goods without a record. As
   docs/use/files.md says, it would settle a purchase order that happens to fit them.

The model also has no over-deliveries, lost goods or theft, and no counts that are entered late. An
order has one return, and a file has one document. Imported returns have a time.

Set DISTINV_ARRIVAL_HISTORIES to run that many fresh histories, and DISTINV_ARRIVAL_SEED to repeat
them. With `-s`, the output ends with the counts.
"""

import os
from collections import Counter
from itertools import product
from pathlib import Path
from random import randrange

import anyio
import pytest
from arrivals.clerk import BY_HAND, CALLS, ROUTES, Statistics
from arrivals.clock import SkippingClock
from arrivals.history import History, Shop
from support.sweeps import sweep
from support.virtual_time import run_without_threads
from support.web.asgi_shop import KEY, running_page

from distinv.testing import MemoryCluster
from distinv.testing.clock import loop_time
from distinv.testing.virtual_loop import jumping_loop

FRESH_HISTORIES = int(os.environ.get("DISTINV_ARRIVAL_HISTORIES", "0"))
NEW_OBSTACLES = [
    (ROUTES, ["promised_at_destination", "arrives_before_dispatch"]),
    (BY_HAND, ["record_needed", "note_is_booked", "counted", "counted_since_return"]),
    (CALLS, ["counted_since_arrival", "return_was_imported", "return_was_received"]),
    ((*CALLS, "file"), ["counted_before_dispatch"]),
    (["file"], ["against", "received_by_hand", "auto_is_unsure"]),
]
"""The questions and refusals that are new on some route, with the routes that have them."""


def run_history(seed: int, folder: Path, statistics: Statistics) -> None:
    async def run() -> Exception | None:
        clock = SkippingClock()
        with loop_time(), pytest.MonkeyPatch.context() as patch:
            run_without_threads(patch)
            clock.replace_system_clock(patch)
            async with (
                MemoryCluster(1, key=KEY) as cluster,
                cluster.client() as client,
                running_page(client, hosts=["localhost"], direct=True) as (app, stock),
            ):
                history = History(seed, Shop(client, app, stock, folder, clock), statistics)
                try:
                    await history.run()
                except Exception as error:  # The task groups would wrap it.
                    error.add_note("\n".join([f"seed {seed}:", *history.log]))
                    return error
        return None

    if failure := anyio.run(run, backend_options={"loop_factory": jumping_loop}):
        raise failure


def not_reached(statistics: Statistics) -> set[str]:
    """Return the routes, pairs of routes, and new questions and refusals that no entry has met."""
    wanted = set()
    for kind, routes in ("delivery", ROUTES), ("return", ROUTES), ("turned back", BY_HAND):
        for first in *routes, "count":
            wanted.add(f"{kind}: {first}")
            wanted.update(f"{kind}: {first}, {second}" for second in (*routes, "count"))
        wanted.remove(f"{kind}: count, count")
    wanted.remove("return: file, page")  # Exclusion 3.
    for routes, kinds in NEW_OBSTACLES:
        wanted.update(f"{route}: {kind}" for route, kind in product(routes, kinds))
    return wanted - set(statistics.routes + statistics.pairs + statistics.obstacles)


@pytest.mark.parametrize("seed", sweep(range(24), default=1))
def test_goods_are_booked_once(seed, tmp_path):
    statistics = Statistics()
    run_history(seed, tmp_path, statistics)
    assert not statistics.needless


@pytest.mark.slow
@pytest.mark.extended
def test_histories_reach_each_pair_of_routes_and_each_new_refusal(tmp_path):
    statistics = Statistics()
    for seed in range(300):
        run_history(seed, tmp_path, statistics)
        if not not_reached(statistics):
            break
    print(f"\n{seed + 1} histories")
    assert not not_reached(statistics)
    assert not statistics.needless


@pytest.mark.slow
@pytest.mark.skipif(not FRESH_HISTORIES, reason="DISTINV_ARRIVAL_HISTORIES is not set")
def test_goods_are_booked_once_in_fresh_histories(tmp_path):
    first_seed = int(os.environ.get("DISTINV_ARRIVAL_SEED") or randrange(10**6, 10**9))
    print(f"\n{FRESH_HISTORIES} histories from DISTINV_ARRIVAL_SEED={first_seed}")
    statistics = Statistics()
    failures = []
    for seed in range(first_seed, first_seed + FRESH_HISTORIES):
        try:
            run_history(seed, tmp_path, statistics)
        except Exception as error:
            print(f"seed {seed}: {error}")
            failures.append(error)
    print(f"{len(failures)} histories have failed")
    print_counts("goods, by their first route", statistics.routes)
    print(f"{statistics.pairs.total()} pairs of routes, of {len(statistics.pairs)} kinds")
    print_counts("questions and refusals", statistics.obstacles)
    print(f"{statistics.ordinary_entries} ordinary entries have met:")
    print_counts("allowed questions", statistics.allowed)
    print_counts("other questions and refusals", statistics.needless)
    print(f"Not reached: {sorted(not_reached(statistics))}")
    if failures:
        raise failures[0]
    assert not statistics.needless


def print_counts(title: str, counts: Counter[str]) -> None:
    print(f"{counts.total()} {title}: {dict(sorted(counts.items()))}")
