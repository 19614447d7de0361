"""`distinv.sync.InventoryClient`: the inventory for programs without an event loop.

    from distinv.sync import InventoryClient

    inventory = InventoryClient("shop", key="shop.key")
    inventory.receive({"85123A": 100}, idempotency_key="PO-7")

The same methods, values and errors as `distinv.InventoryClient`, blocking. Any thread may call
them at any time: one client for a whole web application is right. It opens the network with the
first call, in each process anew, so it may be made at import and before a server forks its
workers. Under gevent a call blocks only its own greenlet.
"""

from typing import TYPE_CHECKING

from distinv._util.lazy import export_lazily

if TYPE_CHECKING:
    # `Client`, `Key` and `T` are here only because they have been released.
    from distinv.sync.client import Client as Client
    from distinv.sync.client import InventoryClient as InventoryClient
    from distinv.sync.client import Key as Key
    from distinv.sync.client import LiveStock as LiveStock
    from distinv.sync.client import T as T
    from distinv.sync.partitions import PartitionedClient as PartitionedClient
else:
    export_lazily()
