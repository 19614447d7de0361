"""Prints the figures that a web shop should show. Start the servers with node.py, then run:

    python for_sale.py

The first line has every item, and each later line has the items whose figure has changed. The
program saves nothing, because it starts with every item again when it is restarted.
"""

import os
import sys

from distinv import DistinvError
from distinv.sync import InventoryClient, LiveStock

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


def main() -> None:
    with InventoryClient(CLUSTER, name="for-sale") as inventory:
        for figures in LiveStock(inventory).for_sale():  # The loop survives elections and outages.
            print(figures, flush=True)  # Send them to your web shop here.


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        pass
    except DistinvError as error:
        sys.exit(str(error))
