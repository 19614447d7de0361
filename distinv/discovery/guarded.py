"""A wrapper that shields servers and clients from a faulty discovery plugin.

Exceptions from the plugin are logged with their traceback, at a limited rate. The last known
targets remain in use, and the failed call is retried.
"""

import time
from collections.abc import Callable, Sequence
from typing import Any

import anyio

from distinv._util.plugin_errors.exception_reports import report_if_unexpected
from distinv._util.plugin_errors.missing_results import required_result
from distinv.config import SECOND, Config
from distinv.discovery.api import Discovery, Refreshing
from distinv.transport.api import Address, Datagram


class GuardedDiscovery:
    """A `Discovery` that never raises, and refreshes its targets while `listen` is running."""

    def __init__(
        self, discovery: Discovery, config: Config, log_error: Callable[[str, Exception], None]
    ) -> None:
        """`log_error` is called with a log message and the exception that caused it."""
        self._discovery = discovery
        self._refresh_s = config.network.discovery_refresh_us / SECOND
        self._log_interval_s = config.timing.alarm_us / SECOND
        self._log_error = log_error
        self._next_log_at: dict[str, float] = {}
        """Earliest time at which a failure of each method may be logged again."""
        self.failures: dict[str, str] = {}
        """The methods whose last call failed. Error messages are omitted, as they may be secret."""
        self._targets: tuple[Address, ...] = ()
        self._targets_requested = anyio.Event()
        """Set if `targets` has been called since the last refresh."""

    def targets(self) -> Sequence[Address]:
        """Return the plugin's current targets, or the last known ones if the plugin fails."""
        self._targets_requested.set()
        try:
            targets = required_result("discovery", "targets", self._discovery.targets())
            self._targets = tuple([_checked(target) for target in targets])
            self.failures.pop("targets", None)
        except Exception as error:  # A plugin can raise anything.
            self._failed("targets", error)
        return self._targets

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Receive announcements and refresh the targets until cancelled.

        Returns early if there is nothing to listen to and nothing to refresh.
        """
        async with anyio.create_task_group() as group:
            if isinstance(self._discovery, Refreshing):
                group.start_soon(self._keep_fresh, self._discovery)
            while True:
                self.failures.pop("listen", None)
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
            await self._targets_requested.wait()
            self._targets_requested = anyio.Event()
            try:
                await discovery.refresh()
                self.failures.pop("refresh", None)
            except Exception as error:
                self._failed("refresh", error)
            await anyio.sleep(self._refresh_s)

    def _failed(self, method: str, error: Exception) -> None:
        if not isinstance(error, anyio.BrokenResourceError | anyio.ClosedResourceError):
            report_if_unexpected(error)
        self.failures[method] = f"failed in {method}(): {type(error).__name__}"
        now = time.monotonic()
        if now >= self._next_log_at.get(method, now):
            self._next_log_at[method] = now + self._log_interval_s
            self._log_error(
                f"the discovery plugin failed in {method}(): {_CONSEQUENCES[method]}", error
            )


_CONSEQUENCES = {
    "targets": "using the last known addresses",
    "listen": "retrying shortly",
    "refresh": "retrying shortly",
    "aclose": "some resources may still be open",
}


def _checked(target: Any) -> Address:
    """Validate a target from the plugin, because targets are stored and compared later."""
    host, port = target
    if not isinstance(host, str) or type(port) is not int:
        raise TypeError(
            f"a target must be (host, port), such as ('10.0.0.5', 4747), not {target!r}"
        )
    return (host, port)
