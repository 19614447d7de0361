"""The built-in plugins, which are registered like any others.

Each hook imports its implementations lazily. A client needs only a transport and a discovery, so it
never loads the elections or the journal.

The memory transport is not registered here. It needs a network object that both sides share
(`distinv.transport.memory.MemoryNetwork`), so it is passed as a factory.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

from distinv.errors import ConfigError
from distinv.plugins.hookspecs import hookimpl

if TYPE_CHECKING:
    from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory
    from distinv.election.api import ElectionFactory
    from distinv.multicast.api import MulticastFactory
    from distinv.sharedlog.api import LogContext, LogFactory, SharedLog
    from distinv.storage.api import StorageFactory
    from distinv.transport.api import Transport, TransportContext, TransportFactory


@hookimpl
def distinv_elections() -> Mapping[str, ElectionFactory]:
    from distinv.election.bully import Bully
    from distinv.election.ring import Ring

    return {"bully": Bully, "ring": Ring}


@hookimpl
def distinv_multicasts() -> Mapping[str, MulticastFactory]:
    from distinv.multicast.fanout import fanout
    from distinv.multicast.group import group

    return {"fanout": fanout, "group": group}


@hookimpl
def distinv_discoveries() -> Mapping[str, DiscoveryFactory]:
    from distinv.discovery.beacon import open_beacon
    from distinv.discovery.static import open_dns, open_static

    return {
        "beacon": open_beacon,
        "dns": open_dns,
        "log": _open_log_discovery,
        "static": open_static,
    }


@hookimpl
def distinv_transports() -> Mapping[str, TransportFactory]:
    from distinv.transport.faulty import faulty

    return {"udp": _open_udp, "tcp": _open_tcp, "faulty": faulty(_open_udp)}


@hookimpl
def distinv_storages() -> Mapping[str, StorageFactory]:
    from distinv.storage.journal import journal_storage
    from distinv.storage.memory import MemoryStorage

    # The "memory" storage is for tests. A server that uses it forgets its election promises when it
    # stops, so it must restart with a new id.
    return {"journal": journal_storage, "memory": lambda context: MemoryStorage()}


@hookimpl
def distinv_logs() -> Mapping[str, LogFactory]:
    postgresql = partial(_open_log, "postgresql", "psycopg")
    nats = partial(_open_log, "nats", "nats")
    return {"postgresql": postgresql, "postgres": postgresql, "nats": nats}


async def _open_udp(context: TransportContext) -> Transport:
    """Open UDP by name. `open_udp` itself ignores the argument, which may be a wrapper's."""
    from distinv.transport.udp import open_udp

    if context.argument:
        raise ConfigError(
            "the udp and faulty transports take no argument: remove the colon and the text after it"
        )
    return await open_udp(context)


async def _open_tcp(context: TransportContext) -> Transport:
    from distinv.transport.tcp import open_tcp

    if context.argument:
        raise ConfigError(
            "the tcp transport takes no argument: remove the colon and the text after it"
        )
    return await open_tcp(context)


async def _open_log(extra: str, library: str, context: LogContext) -> SharedLog:
    try:
        import_module(library)  # With lazy imports, the next line would not load the library.
        module = import_module(f"distinv.sharedlog.{extra}")
    except ImportError as error:
        raise ConfigError(f"{error}: pip install 'distinv[{extra}]'") from None
    factory: LogFactory = getattr(module, f"open_{extra}")
    return await factory(context)


async def _open_log_discovery(context: DiscoveryContext) -> Discovery:
    from distinv.plugins.manager import plugins_with  # Imported late to avoid an import cycle.
    from distinv.sharedlog.discovery import LogDiscovery

    discovery = LogDiscovery(plugins_with(()).log(context.argument, context.cluster_name), context)
    await discovery.refresh()
    return discovery
