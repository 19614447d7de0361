"""Measures what a `Till` costs the cashier and the servers, and compares that with its goals."""

import argparse
import logging
from typing import Any
from unittest.mock import patch

from benchmarks.harness.figures import Figures, show_figures, summary
from benchmarks.shop import till_catch_up, till_latency, till_requests
from benchmarks.shop.till_shop import Shop
from benchmarks.throughput.curves import cluster

RECEIPTS = 1_000
"""The receipts of an outage. A long outage leaves ten times as many."""
QUICK_RECEIPTS = 100

SELL_GOAL = 10
"""The maximum ratio of the median times of `sell` and an insert: 20 ms at 2 ms per sync."""
ONLINE_REQUESTS_GOAL = 1
OUTAGE_REQUESTS_GOAL = 3
GROWTH_GOALS = {"receipt_ms": ("time per receipt", 1.25), "peak_mb": ("peak memory", 1.1)}
"""The maximum ratios of a long outage to a short one that count as linear time and flat memory."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    receipts = QUICK_RECEIPTS if options.quick else RECEIPTS
    data: dict[str, Any] = {}
    # The outages and the waiting receipts are intended, so their warnings are not shown.
    with patch.object(logging.getLogger("distinv.till"), "disabled", True):
        async with cluster(options, options.servers) as (servers, office):
            shop = Shop(servers, office)
            await shop.stock_up()
            data |= await measure_requests(shop, receipts // 5)
            data["sell"] = await measure_sell(shop, receipts, options.curve_rounds)
            data["catch_up"] = [
                {"receipts": count} | await till_catch_up.measure(shop, count)
                for count in (receipts, 10 * receipts)
            ]
    return {"till": data}


async def measure_requests(shop: Shop, receipts: int) -> dict[str, Any]:
    with shop.servers.blocking_client() as inventory:
        waiting = await till_requests.entries_while_waiting(shop, inventory)
        requests = {"online": await till_requests.online(shop, inventory, receipts)}
        for outage, age_s in till_requests.OUTAGES_S.items():
            for state in ("running", "restarted"):
                requests[f"after {outage}, {state}"] = await till_requests.after_outage(
                    shop, inventory, receipts, age_s, restarts=state == "restarted"
                )
    return {"requests": requests, "counted_receipts": receipts, "waiting_entries": waiting}


async def measure_sell(shop: Shop, receipts: int, rounds: int) -> dict[str, dict[str, Figures]]:
    rows: dict[str, list[dict[str, float]]] = {}
    for _ in range(rounds):
        for client in till_latency.CLIENTS:
            by_state = await till_latency.measure(shop, client, receipts)
            for state, timings in by_state.items():
                rows.setdefault(f"{client}, {state}", []).append(timings.figures())
    return {
        label: {name: summary([figures[name] for figures in by_round]) for name in by_round[0]}
        for label, by_round in rows.items()
    }


def succeeded(found: dict[str, Any]) -> bool:
    """Return whether there are results. A lost or doubled receipt ends the measurement."""
    return "till" in found


def verdict(value: float, goal: float) -> str:
    return f"at most {goal:g}: {'met' if value <= goal else 'MISSED'}"


def show(found: dict[str, Any]) -> None:
    show_sell(found["till"]["sell"])
    show_requests(found["till"])
    show_catch_up(*found["till"]["catch_up"])


def show_sell(rows: dict[str, dict[str, Figures]]) -> None:
    for name in till_latency.QUANTILES:
        print(f"{name + ' in ms':<24}{'sell':<20}{'synced insert':<20}ratio")
        for label, row in rows.items():
            columns = f"sell_{name}_ms", f"insert_{name}_ms", f"times_{name}"
            text = "".join(f"{show_figures(row[column]):<20}" for column in columns)
            if name == "p50":
                text += verdict(row["times_p50"]["median"], SELL_GOAL)
            else:
                text += f"{row['sales']['median']:.0f} sales per round"
            print(f"{label:<24}{text}")
        print()


def show_requests(data: dict[str, Any]) -> None:
    print(f"requests per receipt, for {data['counted_receipts']:,} receipts")
    for label, requests in data["requests"].items():
        goal = ONLINE_REQUESTS_GOAL if label == "online" else OUTAGE_REQUESTS_GOAL
        print(f"{label:<32}{requests:>6.2f}  {verdict(requests, goal)}")
    print(f"\nlog entries from {till_requests.SYNCS} more attempts to book waiting receipts")
    for label, entries in data["waiting_entries"].items():
        print(f"{label:<32}{entries:>6}  {verdict(entries, 0)}")


def show_catch_up(short: dict[str, float], long: dict[str, float]) -> None:
    print("\ncatching up after a day and a restart, measured once")
    for row in (short, long):
        print(f"{row['receipts']:>6,} receipts{row['took_s']:>8.2f} s{row['peak_mb']:>8.1f} MB")
    for name, (label, goal) in GROWTH_GOALS.items():
        ratio = long[name] / short[name]
        print(f"{'ratio of the ' + label:<32}{ratio:>6.2f}  {verdict(ratio, goal)}")
