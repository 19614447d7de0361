"""Run a command's work with a connected client.

If no server responds, the error lists the other clusters on the network, because the cause is often
a mistyped cluster name.
"""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, cast

from distinv.cli.options import (
    background_tasks,
    config_of,
    make_client,
    run_on,
    secret_of,
    uses_only_a_list,
)
from distinv.errors import NoServer, OutcomeUnknown

if TYPE_CHECKING:
    from distinv.cli.doctor.beacon_listener import BeaconListener
    from distinv.client.client import InventoryClient
    from distinv.partitions.client import PartitionedClient


SOON_S = 1.0
"""Delay before listening for other clusters. Most commands finish sooner and never listen."""
LISTEN_S = 6.5
"""Time to listen for beacons. Every server sends at least one in this time."""
POLL_S = 0.05
_NAMED_MAX = 5


def with_client[T](
    options: argparse.Namespace,
    work: Callable[[InventoryClient], Awaitable[T]],
    *,
    is_one_shot: bool = True,
) -> T:
    """Connect to the cluster, run `work` with the client, and close the client.

    A one-shot command raises ConfigError if no server's name resolves. Others see an outage.
    """
    if getattr(options, "partitions", None) is not None:
        # Commands that accept --partitions use only the methods that the ordinary client and the
        # partitioned client have in common.
        return with_partitions(
            options, lambda client: work(cast("InventoryClient", client)), is_one_shot=is_one_shot
        )
    return run_on(options.backend, partial(_with_client, options, work, is_one_shot))


async def _with_client[T](
    options: argparse.Namespace, work: Callable[[InventoryClient], Awaitable[T]], is_one_shot: bool
) -> T:
    from distinv.api.backend import backend_of

    client = make_client(options, secret_of(options))

    try:
        async with client:
            if is_one_shot:
                await _require_address(options, client)
            return await with_cluster_hint(options, partial(work, client))
    finally:
        if (driver := backend_of(client).driver) is not None:
            options.left = driver.left
            options.was_connected = backend_of(client).cluster_id() != 0


def with_partitions[T](
    options: argparse.Namespace,
    work: Callable[[PartitionedClient], Awaitable[T]],
    *,
    is_one_shot: bool = True,
) -> T:
    """Like `with_client`, but for an inventory that is partitioned across several clusters."""
    from distinv.partitions.client import PartitionedClient

    key = secret_of(options)
    names = [f"{options.cluster}-{number}" for number in range(1, options.partitions + 1)]
    if hasattr(options, "reason"):  # Only commands that write have this option; see `add_metadata`.
        options.left = OutcomeUnknown(
            "The command may have been fully or partly applied.",
            idempotency_key=getattr(options, "command_key", None),
        )

    async def main() -> T:
        async with PartitionedClient([make_client(options, key, name) for name in names]) as client:
            if is_one_shot:
                await _require_address(options, client.partitions[0])
            return await work(client)

    return run_on(options.backend, main)


async def _require_address(options: argparse.Namespace, client: InventoryClient) -> None:
    """Raise ConfigError if none of the listed servers has an address, as after a typo."""
    import anyio

    from distinv.api.backend import backend_of
    from distinv.discovery.static import SLOWEST_LOOKUP_S, no_address

    listed = backend_of(client).listed
    if listed is None or listed.targets() or options.discovery not in (None, "static"):
        return
    with anyio.move_on_after(options.timeout or SLOWEST_LOOKUP_S):
        await listed.look_up(0, need_one=True)
    if not listed.targets():
        raise no_address(listed.unresolved())


async def with_cluster_hint[T](options: argparse.Namespace, work: Callable[[], Awaitable[T]]) -> T:
    """Run `work`, and add the names of any other clusters found to a NoServer error."""
    import anyio

    if uses_only_a_list(options):
        return await work()
    listeners: list[BeaconListener] = []
    last = anyio.current_time() + SOON_S + LISTEN_S
    async with background_tasks() as group:
        group.start_soon(_listen_soon, options, listeners)
        try:
            return await work()
        except NoServer as error:
            while not _others(options.cluster, listeners) and anyio.current_time() < last:
                if options.timeout is not None:
                    break  # The user's timeout has already expired.
                await anyio.sleep(POLL_S)
            if listeners:
                error.add_note(_advice(_others(options.cluster, listeners)))
            raise


async def _listen_soon(options: argparse.Namespace, listeners: list[BeaconListener]) -> None:
    import anyio

    await anyio.sleep(SOON_S)
    from distinv.cli.doctor.beacon_listener import BeaconListener

    config, key = config_of(options), secret_of(options)
    listeners.append(BeaconListener(config, key, options.discovery, options.cluster))
    # Stop listening eventually, because a watch can run for days.
    with anyio.move_on_after(LISTEN_S):
        await listeners[0].listen(insecure=options.insecure)


def _others(cluster: str, listeners: list[BeaconListener]) -> list[str]:
    names = {each.cluster for listener in listeners for each in listener.servers}
    return sorted(names - {cluster})


def _advice(others: list[str]) -> str:
    if not others:
        return "No other cluster was found either; run `distinv doctor` for details."
    named = ", ".join(map(repr, others[:_NAMED_MAX]))
    more = f" and {len(others) - _NAMED_MAX} more" if len(others) > _NAMED_MAX else ""
    return f"Found other clusters: {named}{more}. Check the name given with --cluster."
