"""A till of any release from 0.7 on, which stays open until its standard input ends.

The arguments are the name of the cluster and the addresses of its servers. Each line of input is a
JSON list of a function's name and its arguments. Each line of output is a result.
"""

import json
import sys
from collections import Counter

import distinv
from distinv.sync import InventoryClient, Till


def source(till):
    return distinv.__file__


def sell(till, number, lines):
    return till.sell(number, lines)


def sync(till):
    """Return the units that are still unbooked, or None if the servers lack a receipt."""
    till.sync()
    units = Counter()
    for receipt in till.unbooked():
        if receipt.waits_for == "servers":
            return None
        units.update(receipt.lines)
    return units


def main(cluster: str, *addresses: str) -> None:
    with (
        InventoryClient(cluster, servers=addresses, timeout=60) as client,
        Till(client, "till-7", journal="till.db") as till,
    ):
        for line in sys.stdin:
            name, *arguments = json.loads(line)
            print(json.dumps(globals()[name](till, *arguments)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
