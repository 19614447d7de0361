"""Discovery from a list of addresses (`static`), or from one DNS name for all servers (`dns`).

Servers receive announcements on their own ports, so there is nothing to listen to. Names are
resolved again during discovery, so a server that changes its address is still found.
"""

import logging
import re
from collections.abc import Callable, Sequence

import anyio
import anyio.lowlevel
from attrs import evolve

from distinv.config import Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.reach import ReachabilityCheck
from distinv.errors import ConfigError
from distinv.transport.addresses import split_address
from distinv.transport.api import Address, Datagram
from distinv.transport.resolve import (
    CLIENT_PATIENCE_S,
    NameNotFound,
    check_zone,
    is_ip_address,
    is_this_machine,
    resolve_all,
)

LOGGER = logging.getLogger("distinv.discovery")

_TIMEOUT_S = 1.0
"""Timeout for resolving names when a server starts."""
_MIN_LOOKUP_INTERVAL_S = 1.0
"""Minimum interval between lookups."""
_RETRY_S = 1.0
_RETRY_SLOW_S = 8.0
"""The longest wait for a lookup that hangs, before a client without a target starts another."""
SLOWEST_LOOKUP_S = 30.0
"""The C library's default time for trying three name servers twice."""
_NOT_A_NAME = re.compile(r"[0-9.]*|.*[\s/\\@:,;=?#*%$'\"<>(){}].*", re.DOTALL)


class StaticDiscovery:
    """Discovery from a fixed list of servers. Create it with `open_static` or `open_dns`."""

    def __init__(
        self,
        addresses: Sequence[Address],
        *,
        label: str = "",
        reach: ReachabilityCheck | None = None,
        keep_names: bool = False,
    ) -> None:
        """`label` is a prefix for log messages. With `keep_names`, no name is resolved."""
        self._keep_names = keep_names
        self._found: dict[Address, tuple[Address, ...]] = {
            address: (address,) if keep_names or is_ip_address(address[0]) else ()
            for address in addresses
        }
        """The resolved addresses of each configured server; empty until its name resolves."""
        self._label = label
        self._reach = reach
        self._missing: dict[Address, None] = {}
        self._resolved_at: float | None = None

    def targets(self) -> Sequence[Address]:
        """Return all resolved addresses. Each address of a name may be a separate server."""
        found = [address for addresses in self._found.values() for address in addresses]
        return tuple(dict.fromkeys(found))

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        await anyio.lowlevel.checkpoint()

    async def refresh(self) -> None:
        """Refresh the servers' addresses from DNS, unless they were looked up very recently.

        Also log a warning if other machines are unreachable.
        """
        if self._reach is not None:
            self._reach.poll()
        if (
            self._resolved_at is None
            or anyio.current_time() - self._resolved_at > _MIN_LOOKUP_INTERVAL_S
        ):
            # Each name has its own task, so that one that hangs does not delay the others.
            async with anyio.create_task_group() as lookups:
                for server in self._names():
                    lookups.start_soon(self._refresh_name, server)

    async def _refresh_name(self, server: Address) -> None:
        self._record(await resolve_all([server], SLOWEST_LOOKUP_S))

    def _names(self) -> list[Address]:
        if self._keep_names:
            return []
        return [server for server in self._found if not is_ip_address(server[0])]

    def lists(self, servers: Sequence[Address]) -> bool:
        """Return whether all of `servers` are on this list."""
        return all(server in self._found for server in servers)

    def unresolved(self) -> list[str]:
        """Return the host names that have no address yet."""
        hosts = [host for (host, _), addresses in self._found.items() if not addresses]
        return list(dict.fromkeys(hosts))

    def explain_missing_targets(self) -> str:
        """Return a sentence for a client's `NoServer`, or an empty string."""
        names = ", ".join(map(repr, self.unresolved()))
        if not names:
            return ""
        return f"Cannot find an address of {names}: check the name and the name service."

    async def _look_up_at_start(self, *, is_server: bool) -> None:
        if is_server:
            await self.look_up(_TIMEOUT_S)
        elif not self._keep_names:
            results = await resolve_all(self._found, CLIENT_PATIENCE_S)
            self._record(results, need_one=True)
            if len(results) < len(self._found):
                self._resolved_at = None  # The first refresh repeats the unfinished lookups.

    async def wait_for_address(self) -> None:
        """Look the names up until there is a target, more often than `refresh` is called."""

        async def attempt(server: Address, failed: anyio.Event) -> None:
            self._record(await resolve_all([server], SLOWEST_LOOKUP_S), need_one=True)
            if self.targets():
                lookups.cancel_scope.cancel()
            failed.set()

        async def keep_trying(server: Address) -> None:
            patience_s = _RETRY_S
            while True:
                # A slow lookup continues beside the next, because either may succeed first.
                failed = anyio.Event()
                lookups.start_soon(attempt, server, failed)
                with anyio.move_on_after(patience_s):
                    await failed.wait()
                patience_s = min(2 * patience_s, _RETRY_SLOW_S)
                await anyio.sleep(_RETRY_S)

        if self.targets():
            return
        async with anyio.create_task_group() as lookups:
            for server in self._names():
                lookups.start_soon(keep_trying, server)

    async def look_up(self, patience_s: float = float("inf"), *, need_one: bool = False) -> None:
        """Resolve the servers' names.

        A name that fails to resolve keeps its previous addresses, since DNS may be temporarily
        down.

        Args:
            patience_s: Timeout in seconds.
            need_one: Keep waiting past the timeout until one address is found.
        """
        if self._keep_names:
            return
        results = await resolve_all(self._found, patience_s, need_one=need_one)
        self._record(results, need_one=need_one)

    def _record(
        self, results: dict[Address, tuple[Address, ...] | NameNotFound], *, need_one: bool = False
    ) -> None:
        self._resolved_at = anyio.current_time()
        if need_one and all(isinstance(result, NameNotFound) for result in results.values()):
            return  # The errors of calls list all the names.
        for server, result in results.items():
            if isinstance(result, NameNotFound):
                if server not in self._missing:
                    self._missing[server] = None
                    LOGGER.warning("%s%s. The lookup will be retried", self._label, result)
                continue
            self._found[server] = result
            if server in self._missing:
                del self._missing[server]
                LOGGER.info("%sthe host name %r now resolves to an address", self._label, server[0])

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()


async def open_static(context: DiscoveryContext) -> StaticDiscovery:
    """Open a static discovery and resolve the servers' names. This is a `DiscoveryFactory`.

    No name needs to resolve yet, because a machine may start before its name service.

    Raises:
        ConfigError: No servers were given, or an address is invalid.
    """
    if context.argument:
        raise ConfigError("static discovery takes no argument: list the servers with --servers")
    if not context.servers:
        raise ConfigError(
            "static discovery needs servers: specify at least one as HOST:PORT, or use beacon "
            "discovery"
        )
    for server in context.servers:
        _check_address(server)
    discovery = _discovery_for(context)
    await discovery._look_up_at_start(is_server=context.server)
    is_hopeless = all(_NOT_A_NAME.fullmatch(host) for host, _ in context.servers)
    if is_hopeless and not (discovery.targets() or context.server):
        raise no_address(discovery.unresolved())
    return discovery


async def open_added_list(context: DiscoveryContext) -> StaticDiscovery:
    """Open the list of servers that accompanies another discovery.

    An unusable address is only logged, because a plugin may give it a meaning of its own.
    """
    usable = []
    for server in context.servers:
        try:
            _check_address(server)
        except ConfigError as error:
            LOGGER.warning("%s. The address is not added to the discovery", error)
        else:
            usable.append(server)
    discovery = _discovery_for(evolve(context, servers=usable))
    await discovery._look_up_at_start(is_server=context.server)
    return discovery


def _check_address(server: Address) -> None:
    host, port = server
    check_zone(host)
    if port == 0:
        raise ConfigError(f"the server {host} needs a port other than 0")


def no_address(hosts: Sequence[str]) -> ConfigError:
    names = ", ".join(hosts)
    return ConfigError(
        f"cannot find an address of any server ({names}): check the names, or use IP addresses"
    )


async def open_dns(context: DiscoveryContext) -> StaticDiscovery:
    """Open the `dns:NAME[:PORT]` discovery, which treats every address of the name as a server.

    The name need not resolve yet, even for a client, because a Kubernetes service has no address
    until its first pod is running.

    Raises:
        ConfigError: The argument is invalid, or the name resolves to other machines and there is no
            cluster key.
    """
    try:
        name, port = split_address(context.argument)
    except ConfigError:
        name, port = "", None
    if not name or port == 0:
        raise ConfigError(
            "dns discovery needs a name: use dns:NAME or dns:NAME:PORT, with a port from 1 to 65535"
        )
    servers = ((name, port or Network().port), *context.servers)
    discovery = _discovery_for(evolve(context, servers=servers, keep_names=False))
    await discovery._look_up_at_start(is_server=context.server)
    if context.loopback_only and not is_this_machine(discovery.targets()):
        raise ConfigError(
            f"{name} resolves to a non-loopback address: provide a cluster key (or --insecure)"
        )
    return discovery


def _discovery_for(context: DiscoveryContext) -> StaticDiscovery:
    label = f"{context.name}: " if context.server and context.name else ""
    return StaticDiscovery(
        context.servers,
        label=label,
        reach=ReachabilityCheck(context),
        keep_names=context.keep_names,
    )
