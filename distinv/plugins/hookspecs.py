"""Hook specifications: one hook per extension point, each returning named factories.

A plugin is a module or an object with functions marked `hookimpl`::

    from distinv import hookimpl

    @hookimpl
    def distinv_elections():
        return {"lowest-load": LowestLoad}

Register a plugin with an entry point in the group `distinv`, or pass it in `plugins=[…]`. Hooks are
called once, when a cluster or a client is created. The `api.py` of each extension point defines
what its factories must return. A name consists of lower-case letters, digits, `-` and `_`, and only
one plugin may provide it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, TypeAlias, TypeVar

import pluggy

if TYPE_CHECKING:
    from distinv.discovery.api import DiscoveryFactory
    from distinv.election.api import ElectionFactory
    from distinv.multicast.api import MulticastFactory
    from distinv.plugins.observer import ObserverFactory
    from distinv.sharedlog.api import LogFactory
    from distinv.storage.api import StorageFactory
    from distinv.transport.api import TransportFactory

PROJECT = "distinv"
"""The name of the pluggy project, and of the entry-point group."""

hookspec = pluggy.HookspecMarker(PROJECT)
hookimpl = pluggy.HookimplMarker(PROJECT)
"""Decorator that marks a function of a plugin as the implementation of a hook."""

Factory = TypeVar("Factory")
Named: TypeAlias = Mapping[str, Factory] | Iterable[tuple[str, Factory]]
"""Return type of every hook: factories by name."""


@hookspec
def distinv_elections() -> Named[ElectionFactory]:  # type: ignore[empty-body]
    """Return election algorithms, which nominate a leader (`distinv.election.api`)."""


@hookspec
def distinv_multicasts() -> Named[MulticastFactory]:  # type: ignore[empty-body]
    """Return multicast methods, which send to all peers (`distinv.multicast.api`)."""


@hookspec
def distinv_discoveries() -> Named[DiscoveryFactory]:  # type: ignore[empty-body]
    """Return discovery methods, which find servers (`distinv.discovery.api`)."""


@hookspec
def distinv_transports() -> Named[TransportFactory]:  # type: ignore[empty-body]
    """Return transports, which carry datagrams (`distinv.transport.api`)."""


@hookspec
def distinv_storages() -> Named[StorageFactory]:  # type: ignore[empty-body]
    """Return storage backends, which persist a server's log and votes (`distinv.storage.api`)."""


@hookspec
def distinv_logs() -> Named[LogFactory]:  # type: ignore[empty-body]
    """Return shared log services, keyed by URL scheme (`distinv.sharedlog.api`)."""


@hookspec
def distinv_observers() -> Named[ObserverFactory]:  # type: ignore[empty-body]
    """Return observers of server events (`distinv.plugins.observer`). All of them are used."""
