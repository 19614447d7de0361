"""Times `distinv undo` for the commands of a faulty program, on three servers.

    python -m benchmarks.shop.undo --commands 5000

The program alternates between deliveries and edits of items. A real sale follows every tenth.
"""

import argparse
import sys
from time import perf_counter

import anyio

from distinv.testing.processes import ServerProcesses

ITEMS = 1_000
STOCK = 1_000


async def measure(commands: int) -> None:
    skus = [f"SKU-{number}" for number in range(ITEMS)]
    async with (
        ServerProcesses(3) as servers,
        servers.client("till", timeout=60) as till,
        servers.client("price-sync", timeout=60) as program,
    ):
        for sku in skus:
            await till.put_item(sku, name=sku)
            first = (await till.receive({sku: STOCK})).seq + 1
        sold = 0
        for number in range(commands):
            sku = skus[number // 2 % ITEMS]
            if number % 2:
                await program.put_item(sku, name=f"wrong {number}")
            else:
                await program.receive({sku: 7})
            if number % 10 == 0:
                await till.ship({sku: 1})
                sold += 1

        command = [sys.executable, "-m", "distinv", "undo", f"--since={first}", "--by=price-sync"]
        for options in [], ["--yes"]:
            began = perf_counter()
            done = await anyio.run_process([*command, *options, *servers.client_arguments])
            print(f"{perf_counter() - began:5.1f} s: {done.stdout.decode().splitlines()[-1]}")
        assert all([item.name == item.sku async for item in till.iter_items()])
        assert sum([level.on_hand async for level in till.iter_levels()]) == ITEMS * STOCK - sold


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commands", type=int, default=5_000)
    anyio.run(measure, parser.parse_args().commands)


if __name__ == "__main__":
    main()
