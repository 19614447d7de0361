"""Discovery by given addresses and names: `static`, and `dns` with one name for all servers.

The servers hear each other on their own ports, so there is nothing to listen to. Names are looked
up again while servers are looked for: who has moved is found under its old name.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

import anyio
import anyio.lowlevel
from attrs import evolve

from distinv.config import Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.reach import Reach
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.resolve import NameNotFound, is_loopback, is_number, resolve_all

LOGGER = logging.getLogger("distinv.discovery")

_PATIENCE_S = 1.0
"""At the start: so long names are waited for, unless a client has none yet."""
_FRESH_S = 1.0
"""What was looked up so lately is not looked up again."""


class StaticDiscovery:
    """The servers that were given. Made by `open_static` and `open_dns`."""

    def __init__(
        self, addresses: Sequence[Address], *, label: str = "", reach: Reach | None = None
    ) -> None:
        """`label` begins what is logged."""
        self._found: dict[Address, tuple[Address, ...]] = {
            address: (address,) if is_number(address[0]) else () for address in addresses
        }
        """The addresses of each server as it was given; none while its name has none."""
        self._label = label
        self._reach = reach
        self._missing: dict[Address, None] = {}
        self._looked_at: float | None = None

    def targets(self) -> Sequence[Address]:
        """A name with several addresses gives several servers."""
        found = [address for addresses in self._found.values() for address in addresses]
        return tuple(dict.fromkeys(found))

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        await anyio.lowlevel.checkpoint()

    async def refresh(self) -> None:
        """Say so when nobody can be reached; look the names up again.

        Not when that was done just now, before the first announcement.
        """
        if self._reach is not None:
            self._reach.look()
        if self._looked_at is None or anyio.current_time() - self._looked_at > _FRESH_S:
            await self.look_up()

    async def look_up(self, patience_s: float = float("inf"), *, need_one: bool = False) -> None:
        """See `resolve_all`. A name that is not found keeps the addresses that it had: perhaps the
        name server is away."""
        answers = await resolve_all(self._found, patience_s, need_one=need_one)
        self._looked_at = anyio.current_time()
        if need_one and all(isinstance(answer, NameNotFound) for answer in answers.values()):
            return  # who needs one gets an error, and that names them all
        for server, answer in answers.items():
            if isinstance(answer, NameNotFound):
                if server not in self._missing:
                    self._missing[server] = None
                    LOGGER.warning("%s%s. It is looked up again", self._label, answer)
                continue
            self._found[server] = answer
            if server in self._missing:
                del self._missing[server]
                LOGGER.info("%sthe name %r has an address now", self._label, server[0])

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()


async def open_static(context: DiscoveryContext) -> StaticDiscovery:
    """Look the servers' names up. One that is found is enough; a server goes on without any.

    Raises ConfigError when no servers were given, one of them can never have an address, or a
    client finds none.
    """
    if context.argument:
        raise ConfigError("the discovery static takes no argument: give the servers by --servers")
    if not context.servers:
        raise ConfigError("static discovery needs servers: name one as HOST:PORT, or use beacon")
    for host, port in context.servers:
        if port == 0:
            raise ConfigError(f"the server {host} needs a port other than 0")
    discovery = _discovery_for(context)
    await discovery.look_up(_PATIENCE_S, need_one=not context.server)
    if not (discovery.targets() or context.server):
        names = ", ".join(dict.fromkeys(host for host, _ in context.servers))
        raise ConfigError(
            f"cannot find an IPv4 address of any server ({names}): check the names, or give numbers"
        )
    return discovery


async def open_dns(context: DiscoveryContext) -> StaticDiscovery:
    """The discovery `dns:NAME[:PORT]`: every address of the name is a server.

    The name may have no address yet, also for a client: a Kubernetes service has none until its
    first pod runs. Raises ConfigError.
    """
    name, colon, port = context.argument.partition(":")
    if not name or (colon and not (port.isdecimal() and len(port) <= 5 and int(port))):
        raise ConfigError("the discovery dns needs a name: give dns:NAME or dns:NAME:PORT")
    servers = ((name, int(port) if colon else Network().port), *context.servers)
    discovery = _discovery_for(evolve(context, servers=servers))
    await discovery.look_up(_PATIENCE_S)
    if context.loopback_only and not all(is_loopback(host) for host, _ in discovery.targets()):
        raise ConfigError(f"{name} leads to other machines: give a cluster key (or --insecure)")
    return discovery


def _discovery_for(context: DiscoveryContext) -> StaticDiscovery:
    label = f"{context.name}: " if context.server and context.name else ""
    return StaticDiscovery(context.servers, label=label, reach=Reach(context))
