"""Measures the throughput cost of credentials and metrics, relative to the cluster key alone."""

from __future__ import annotations

import argparse
from random import Random
from typing import Any

from benchmarks import load
from benchmarks.figures import show_figures, summary
from distinv import InventoryClient, new_key
from distinv.credentials import make_claims
from distinv.testing.processes import ServerProcesses
from distinv.wire.keyring import make_credential

_WARM_UP_S = 0.02
"""Kept short: machine speed drifts within seconds, so small effects need many short rounds."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    key = new_key()
    credential = make_credential(key, make_claims("till", "till"))
    found: dict[str, list[float]] = {}
    async with (
        ServerProcesses(key=key) as plain,
        ServerProcesses(key=key, arguments=("--metrics", "127.0.0.1:0")) as measured,
        plain.client() as with_key,
        plain.client() as control,
        measured.client() as with_metrics,
        InventoryClient(plain.cluster, key=credential, config=plain.config) as with_credential,
    ):
        await load.stock_up(with_key)
        await load.stock_up(with_metrics)
        kinds = {
            "the key": (plain, with_key),
            "the key again": (plain, control),
            "a credential": (plain, with_credential),
            "metrics": (measured, with_metrics),
        }
        random = Random(1)  # A fixed order could coincide with the servers' periodic work.
        for callers in options.callers or (1, 64):
            for _ in range(options.rounds):
                rates = {}
                for name, (servers, client) in random.sample([*kinds.items()], len(kinds)):
                    await client.list_locations()  # Refresh the idle client's server list.
                    done = await load.run_round(
                        servers, [client], load.update, callers, options.seconds, _WARM_UP_S
                    )
                    rates[name] = done.per_s
                for name in [*kinds][1:]:
                    share = 100 * rates[name] / (rates["the key"] or 1)
                    found.setdefault(f"with {name}, callers: {callers}", []).append(share)
    return {"overhead": {name: summary(values) for name, values in found.items()}}


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    print("throughput as a percentage of that with the cluster key alone")
    for name, figures in found["overhead"].items():
        print(f"{name:<36}{show_figures(figures)}")
