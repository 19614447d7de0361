"""Between a discovery plugin and whoever uses it: a plugin may find nobody, and do no other harm.

What it raises is logged with its traceback, once in a while; the last targets that it gave go on
being used, and it is asked again.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any

import anyio

from distinv.config import SECOND, Config
from distinv.discovery.api import Discovery, Refreshing
from distinv.transport.api import Address, Datagram


class GuardedDiscovery:
    """A `Discovery` that raises nothing, and refreshes itself while it is listened to."""

    def __init__(
        self, discovery: Discovery, config: Config, complain: Callable[[str, Exception], None]
    ) -> None:
        """`complain` takes a line for people, and the exception that it is about."""
        self._discovery = discovery
        self._refresh_s = config.network.discovery_refresh_us / SECOND
        self._complaint_gap_s = config.timing.alarm_us / SECOND
        self._complain = complain
        self._complain_at: dict[str, float] = {}
        """By method: when its failures may be told again."""
        self._targets: tuple[Address, ...] = ()
        self._asked = anyio.Event()
        """Somebody wanted to know the targets since the last refresh."""

    def targets(self) -> Sequence[Address]:
        """Those that the plugin names now, or named last."""
        self._asked.set()
        try:
            self._targets = tuple([_checked(target) for target in self._discovery.targets()])
        except Exception as error:  # a plugin may do anything
            self._failed("targets", error)
        return self._targets

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Hear announcements, and keep the targets fresh, until cancelled.

        Returns when there is nothing to hear and nothing to refresh.
        """
        async with anyio.create_task_group() as group:
            if isinstance(self._discovery, Refreshing):
                group.start_soon(self._keep_fresh, self._discovery)
            while True:
                try:
                    return await self._discovery.listen(deliver)
                except Exception as error:
                    self._failed("listen", error)
                await anyio.sleep(self._refresh_s)

    async def aclose(self) -> None:
        try:
            await self._discovery.aclose()
        except Exception as error:
            self._failed("aclose", error)

    async def _keep_fresh(self, discovery: Refreshing) -> None:
        while True:
            await self._asked.wait()
            self._asked = anyio.Event()
            try:
                await discovery.refresh()
            except Exception as error:
                self._failed("refresh", error)
            await anyio.sleep(self._refresh_s)

    def _failed(self, method: str, error: Exception) -> None:
        now = time.monotonic()
        if now >= self._complain_at.get(method, now):
            self._complain_at[method] = now + self._complaint_gap_s
            self._complain(
                f"the discovery plugin failed in {method}(): {_WHAT_THEN[method]}", error
            )


_WHAT_THEN = {
    "targets": "its last targets are used",
    "listen": "it is called again in a moment",
    "refresh": "it is called again in a moment",
    "aclose": "something may have stayed open",
}


def _checked(target: Any) -> Address:
    """Targets are kept and compared: they have to be what they should."""
    host, port = target
    if not isinstance(host, str) or type(port) is not int:
        raise TypeError(f"a target is (host, port), such as ('10.0.0.5', 4747), not {target!r}")
    return (host, port)
