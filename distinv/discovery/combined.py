"""The discovery that a server or client uses: its plugin, together with its list of servers."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import anyio

from distinv.config import Config
from distinv.discovery.api import Discovery, DiscoveryContext
from distinv.discovery.guarded import GuardedDiscovery
from distinv.discovery.static import StaticDiscovery, open_added_list
from distinv.transport.api import Address, Datagram


class CombinedDiscovery:
    """A `Discovery` that adds the listed servers to a plugin's targets.

    Each part has its own guard, so a plugin that fails or hangs does not affect the list.
    """

    def __init__(
        self, plugin: Discovery, config: Config, log_error: Callable[[str, Exception], None]
    ) -> None:
        self._config = config
        self._log_error = log_error
        self._sources = [plugin]
        self._plugin = plugin
        self._guarded_plugin = GuardedDiscovery(plugin, config, log_error)
        self._broadcasts = getattr(plugin, "medium", None) is not None
        self._list: GuardedDiscovery | None = None
        self.failures = self._guarded_plugin.failures

    async def add_list(self, context: DiscoveryContext) -> None:
        """Add `context.servers`, unless the plugin already looks them up."""
        if not context.servers:
            return
        if isinstance(self._plugin, StaticDiscovery) and self._plugin.lists(context.servers):
            return
        listed = await open_added_list(context)
        self._sources.append(listed)
        self._list = GuardedDiscovery(listed, self._config, self._log_error)

    def targets(self) -> Sequence[Address]:
        found = self._guarded_plugin.targets()
        if self._list is None:
            return found
        # The list comes first, because a client uses a limited number of targets.
        return tuple(dict.fromkeys([*self._list.targets(), *found]))

    @property
    def names_servers(self) -> bool:
        """Whether any target can be a server's own address, rather than a broadcast address."""
        return self._list is not None or not self._broadcasts

    def connectable(self, targets: Sequence[Address]) -> Sequence[Address]:
        """Return the targets that can accept a connection, which a broadcast address cannot."""
        if self._broadcasts and self._list is not None:
            listed = self._list.targets()
            return [target for target in targets if target in listed]
        return targets

    def explain_missing_targets(self) -> str:
        """Return sentences for a client's `NoServer`, or an empty string."""
        sentences = [getattr(each, "explain_missing_targets", str)() for each in self._sources]
        return " ".join(filter(None, sentences))

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        if self._list is None:
            await self._guarded_plugin.listen(deliver)
            return
        async with anyio.create_task_group() as group:
            group.start_soon(self._list.listen, deliver)
            group.start_soon(self._guarded_plugin.listen, deliver)

    async def aclose(self) -> None:
        await self._guarded_plugin.aclose()  # A list holds no resources.
