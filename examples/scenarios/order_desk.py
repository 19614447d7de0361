"""A client that receives and sells stock.

Start the servers with `server.py` or `distinv serve`, then run::

    python examples/scenarios/order_desk.py scenario MUG --receive 100 --reference PO-7
    python examples/scenarios/order_desk.py scenario MUG --sell 6 --reference order-1

The client discovers the servers automatically, but the application must decide how to handle
errors. `settle` covers every case:

- `InsufficientStock` is a final result.
- `Unavailable` means that the call had no effect, so it is safe to retry.
- `OutcomeUnknown` means that the call may have taken effect, so the program must find out.

With this handling, no network or server failure can duplicate or lose a sale.

The program itself may also crash and be rerun. It therefore derives an idempotency key from
`--reference`, so that a repeated order takes effect only once. Without a
reference, each run is a new sale.

With `--json`, the last line of output is a JSON report. Exit status: 0 on success, 1 if stock is
insufficient or the cluster is unreachable, 2 for a usage error.
"""

import argparse
import json
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from hashlib import sha256

import anyio
from attrs import frozen

from distinv import InventoryClient
from distinv.errors import (
    ConfigError,
    DistinvError,
    InsufficientStock,
    OutcomeUnknown,
    Unavailable,
)
from distinv.model import Receipt, Reservation

MAX_WAIT_S = 60.0
PAUSE_S = 0.1
"""Pause between attempts. It can be short because the client retries until its own timeout."""


@frozen
class Settled:
    """The final outcome of a command."""

    outcome: Receipt | Reservation | DistinvError
    """The call's result, or the error with which it was rejected."""
    unknown: int
    """Number of attempts that raised `OutcomeUnknown`."""

    @property
    def accepted(self) -> bool:
        return not isinstance(self.outcome, DistinvError)

    @property
    def seq(self) -> int:
        """The command's position in the global order. Rejected commands also have one."""
        outcome = self.outcome
        return outcome.as_of if isinstance(outcome, Reservation) else outcome.seq or 0

    @property
    def reservation(self) -> Reservation:
        """The reservation made by `reserve`, taken from the receipt if the response was lost."""
        if isinstance(self.outcome, Receipt):
            return self.outcome.reservations[0]
        assert isinstance(self.outcome, Reservation), "the command must be an accepted reserve"
        return self.outcome


async def settle(
    inventory: InventoryClient,
    command: Callable[[], Awaitable[Receipt | Reservation]],
    max_wait_s: float = MAX_WAIT_S,
    *,
    has_key: bool = False,
) -> Settled:
    """Call `command` until its outcome is certain.

    Calls are never cancelled from here. Each ends at its own timeout, with an error that says
    whether it may have taken effect.

    Args:
        inventory: The client used to resolve unknown outcomes.
        command: A function that sends the command.
        max_wait_s: Seconds after which to stop retrying and raise the last error.
        has_key: Whether the command has an explicit idempotency key. If so, it is simply resent
            after an unknown outcome. Otherwise it is resent only if `resolve` reports that it had
            no effect.
    """
    until = anyio.current_time() + max_wait_s
    unknown = 0
    while True:
        try:
            return Settled(await command(), unknown)
        except InsufficientStock as rejection:
            return Settled(rejection, unknown)
        except Unavailable:  # The command was not applied, so it is safe to retry.
            if anyio.current_time() > until:
                raise
            await anyio.sleep(PAUSE_S)
        except OutcomeUnknown as error:
            unknown += 1
            if has_key:
                if anyio.current_time() > until:
                    raise
                await anyio.sleep(PAUSE_S)
                continue
            outcome = await _resolve(inventory, error, until)
            if outcome is not None:
                return Settled(outcome, unknown)
            # The command had no effect and never will, so it is safe to retry.


async def _resolve(
    inventory: InventoryClient, error: OutcomeUnknown, until: float
) -> Receipt | DistinvError | None:
    """Return the command's receipt or rejection, or None if it had no effect."""
    while True:
        try:
            return await inventory.resolve(error.idempotency_key or "")
        except Unavailable, OutcomeUnknown:
            if anyio.current_time() > until:
                raise error from None
            await anyio.sleep(PAUSE_S)


def key_of(kind: str, sku: str, reference: str | None) -> str | None:
    """Return an idempotency key that is stable across runs for one line of an order or delivery.

    The key is hashed because keys are limited to 128 characters.
    """
    if not reference:
        return None
    return f"{kind}-{sha256(ascii((sku, reference)).encode()).hexdigest()[:32]}"


async def serve_customer(options: argparse.Namespace) -> dict[str, object]:
    sku, reference = options.sku, options.reference

    async def book(kind: str, command: Callable[..., Awaitable[Receipt]], units: int) -> Settled:
        key = key_of(kind, sku, reference)
        send = partial(command, {sku: units}, reference=reference, idempotency_key=key)
        settled = await settle(inventory, send, has_key=key is not None)
        if isinstance(settled.outcome, Receipt):
            # Report success right away, so that a failed query below is not mistaken for a failed
            # sale.
            before = " already" if settled.outcome.replayed else ""
            print(f"desk: the {kind} was{before} recorded at seq {settled.seq}", file=sys.stderr)
        return settled

    async with InventoryClient(options.cluster, name=options.name, key=options.key) as inventory:
        if options.receive:
            await inventory.put_item(sku, timeout=MAX_WAIT_S)  # The servers may still be starting.
            await book("delivery", inventory.receive, options.receive)
        sold = True
        if options.sell:
            sold = (await book("sale", inventory.purchase, options.sell)).accepted
        level = await inventory.level(sku)
        digest = await inventory.digest()
        cluster = await inventory.cluster(digest=True)
    return {
        "verdict": "ok" if sold else "refused",
        "digest": digest.value,
        "servers": [
            {"name": server.name, "seq": server.seq, "digest": server.digest}
            for server in cluster.servers
        ],
        "sku": sku,
        "received": options.receive,
        "sold": options.sell if sold else 0,
        "refused": 0 if sold else options.sell,
        "available": level.available,
    }


def main() -> int:
    parser = argparse.ArgumentParser(description="Receive and sell stock.")
    parser.add_argument("cluster", help="cluster name")
    parser.add_argument("sku", help="SKU of the item to receive or sell")
    parser.add_argument("--receive", metavar="N", type=int, default=0, help="units to receive")
    parser.add_argument("--sell", metavar="N", type=int, default=0, help="units to sell")
    parser.add_argument(
        "--reference",
        metavar="TEXT",
        help="order or delivery number; repeating it has no further effect",
    )
    parser.add_argument(
        "--name", default="desk", help="client name recorded in the ledger (default: desk)"
    )
    parser.add_argument("--key", metavar="FILE", help="cluster key file from `distinv keygen`")
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    options = parser.parse_args()
    if options.receive < 0 or options.sell < 0:
        parser.error("--receive and --sell cannot be negative")
    try:
        found = anyio.run(serve_customer, options, backend=options.backend)
    except DistinvError as error:
        print(f"desk: {error}", file=sys.stderr)
        if options.json:
            print(json.dumps({"verdict": error.code, "message": str(error)}))
        return 2 if isinstance(error, ConfigError) else 1
    if options.json:
        print(json.dumps(found))
    else:
        print(
            f"received {found['received']}, sold {found['sold']} of {options.sell} x {options.sku};"
            f" {found['available']} available"
        )
    return 0 if found["verdict"] == "ok" else 1


if __name__ == "__main__":
    sys.exit(main())
