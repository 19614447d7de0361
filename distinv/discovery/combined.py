"""The discovery that a server or client uses: its plugin, together with its list of servers."""

from collections.abc import Callable, Sequence

import anyio

from distinv.config import Config
from distinv.discovery.api import Discovery, DiscoveryContext
from distinv.discovery.guarded import GuardedDiscovery
from distinv.discovery.static import StaticDiscovery, open_added_list
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.resolve import is_ip_address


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
        self._context: DiscoveryContext | None = None
        self._checked: Sequence[Address] = ()
        """The plugin's targets when they were last checked for host names."""
        self._host_problem = ""

    async def add_list(self, context: DiscoveryContext) -> None:
        """Add `context.servers`, unless the plugin already looks them up."""
        self._context = context
        if not context.servers:
            return
        if isinstance(self._plugin, StaticDiscovery) and self._plugin.lists(context.servers):
            return
        listed = await open_added_list(context)
        self._sources.append(listed)
        self._list = GuardedDiscovery(listed, self._config, self._log_error)

    def targets(self) -> Sequence[Address]:
        found = self._guarded_plugin.targets()
        if found != self._checked:
            self._checked = found
            self._report_host_names(found)
        if self._list is None:
            return found
        # The list comes first, because a client uses a limited number of targets.
        return tuple(dict.fromkeys([*self._list.targets(), *found]))

    def _report_host_names(self, targets: Sequence[Address]) -> None:
        """Log the plugin's host names once, because the transport silently drops such targets."""
        context = self._context
        if context is None or context.keep_names:
            return
        # The list of servers resolves its own names, even if the plugin repeats them.
        unlisted = [target for target in targets if target not in context.servers]
        names = sorted({host for host, _ in unlisted if not is_ip_address(host)})
        if not names:
            self._host_problem = ""
            self.failures.pop("hosts", None)
            return
        problem = (
            "The discovery plugin returned host names, to which nothing is sent: "
            f"{', '.join(map(repr, names))}. Its targets() must return numeric IP addresses, so "
            "resolve the names in refresh()."
        )
        if problem != self._host_problem:
            self._log_error("the discovery plugin returned invalid targets", ConfigError(problem))
        self._host_problem = problem
        self.failures["hosts"] = "returned host names instead of numeric IP addresses"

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
        sentences.append(self._host_problem)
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
