"""A script for any release on the path, which prints the figures of its `LiveStock`.

The arguments are the name of the cluster and the address of a server. For each seq on standard
input, it prints one line of JSON. At the end, it reads everything else that the commands left.
"""

from __future__ import annotations

import json
import sys

import anyio

from distinv import InventoryClient, LiveStock


def figures(levels) -> dict[str, list[int]]:
    return {
        f"{each.sku} {each.location}": [each.on_hand, each.committed, each.available]
        for each in levels
        if each.on_hand
    }


async def main(cluster: str, address: str) -> None:
    async with InventoryClient(cluster, servers=[address]) as client, LiveStock(client) as live:
        await live.wait(timeout=60)
        copy = live.copy
        print("ready", flush=True)
        while line := await anyio.to_thread.run_sync(sys.stdin.readline):
            seq = int(line)
            await live.wait(seq, timeout=60)
            assert live.copy is copy, "the stock was loaded again"
            assert figures(live.iter_levels()) == figures(await client.list_levels())
            print(json.dumps(figures(live.iter_levels())), flush=True)
        async for change in client.watch(after=0):
            if change.seq >= seq:
                break
        for listing in (client.ledger, client.list_reservations, client.list_counts):
            assert (await listing(limit=1_000)).items


if __name__ == "__main__":
    anyio.run(main, *sys.argv[1:])
