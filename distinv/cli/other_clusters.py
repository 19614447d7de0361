"""When no server of a cluster answers: which others are there? Most often the name is wrong."""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from distinv.cli.options import background_tasks, config_of, secret_of
from distinv.errors import NoServer

if TYPE_CHECKING:
    from distinv.cli.beacon_listener import BeaconListener

T = TypeVar("T")

SOON_S = 1.0
"""Who is there has answered by then: most commands need not listen to anybody."""
LISTEN_S = 6.5
"""In this time every server makes itself known, of whatever cluster."""
GLANCE_S = 0.05
_NAMED_MAX = 5


async def naming_others(options: argparse.Namespace, work: Callable[[], Awaitable[T]]) -> T:
    """Do `work`. The error that no server answers names the clusters that were heard meanwhile."""
    import anyio

    if options.servers is not None:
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
                    break  # that was all the time there is
                await anyio.sleep(GLANCE_S)
            if listeners:
                error.add_note(_advice(_others(options.cluster, listeners)))
            raise


async def _listen_soon(options: argparse.Namespace, listeners: list[BeaconListener]) -> None:
    import anyio

    await anyio.sleep(SOON_S)
    from distinv.cli.beacon_listener import BeaconListener

    listeners.append(BeaconListener(config_of(options), secret_of(options), options.discovery))
    with anyio.move_on_after(LISTEN_S):  # a watch goes on for days
        await listeners[0].listen(insecure=options.insecure)


def _others(cluster: str, listeners: list[BeaconListener]) -> list[str]:
    names = {each.cluster for listener in listeners for each in listener.servers}
    return sorted(names - {cluster})


def _advice(others: list[str]) -> str:
    if not others:
        return "No other cluster is heard, either: `distinv doctor` says more."
    named = ", ".join(map(repr, others[:_NAMED_MAX]))
    more = f" and {len(others) - _NAMED_MAX} more" if len(others) > _NAMED_MAX else ""
    return f"Found other clusters: {named}{more}. Is the name right (--cluster)?"
