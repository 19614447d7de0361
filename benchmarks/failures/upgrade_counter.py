"""A shop's counter of any release from 3.0 on, which sells until its standard input ends.

It sells one item through a till, and another through a client, one unit under each reference. The
arguments are the counter's name, the cluster's name and the servers' addresses. It prints a line
when it is open, and at the end a JSON object with its number of sales and its package's path.
"""

import json
import select
import sys

import distinv
from distinv.sync import InventoryClient, Till

PAUSE_S = 0.01
TIMEOUT_S = 60.0


def main(name: str, cluster: str, *addresses: str) -> None:
    sales = 0
    with (
        InventoryClient(cluster, servers=addresses, timeout=TIMEOUT_S) as client,
        Till(client, name, journal=f"{name}.db") as till,
    ):
        print("open", flush=True)
        while not select.select([sys.stdin], [], [], PAUSE_S)[0]:
            sales += 1
            till.sell(sales, {f"{name}-till": 1})
            order = f"{name}-{sales}"
            reservation = client.reserve(
                {f"{name}-client": 1}, reference=order, idempotency_key=order
            )
            client.fulfill(reservation, reference=order)
        if not till.sync():
            sys.exit(f"the till has not booked {till.unbooked()}")
    print(json.dumps({"sales": sales, "package": distinv.__file__}))


if __name__ == "__main__":
    main(*sys.argv[1:])
