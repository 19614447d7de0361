"""`Plugins`: everything that has been plugged in, by kind and name.

This, the hook specifications and the built-ins are the only files that know pluggy. It is used
at start-up only: what a cluster or a client keeps are the factories.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Mapping
from functools import lru_cache
from types import ModuleType
from typing import TYPE_CHECKING, Any, TypeVar, cast

import pluggy
from attrs import evolve, frozen

from distinv.errors import PluginError
from distinv.plugins import builtin, hookspecs

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from distinv.discovery.api import Discovery, DiscoveryContext, DiscoveryFactory
    from distinv.election.api import ElectionFactory
    from distinv.multicast.api import MulticastFactory
    from distinv.plugins.observer import ObserverFactory
    from distinv.sharedlog.api import LogFactory
    from distinv.sharedlog.urls import ChosenLog
    from distinv.storage.api import StorageFactory
    from distinv.transport.api import TransportFactory

_HOOKS = {
    "election": "distinv_elections",
    "multicast": "distinv_multicasts",
    "discovery": "distinv_discoveries",
    "transport": "distinv_transports",
    "storage": "distinv_storages",
    "log": "distinv_logs",
    "observer": "distinv_observers",
}
_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")

_Factory = TypeVar("_Factory")


@frozen
class Origin:
    """Where a plugin comes from."""

    distribution: str
    """The installed package; for a plugin given in the program, its module or class."""
    version: str
    """Empty for a plugin given in the program."""

    def __str__(self) -> str:
        return f"{self.distribution} {self.version}".rstrip()


@frozen
class Listed:
    """One row of `distinv plugins`."""

    kind: str
    name: str
    origin: Origin


class Plugins:
    """The built-in plugins, the installed ones, and those given. One per cluster or client.

    Raises PluginError, in one line that names the plugin, when one cannot be loaded, has a
    misspelt hook or none, or brings a name that another one has brought.
    """

    def __init__(self, plugins: Iterable[object] = (), *, installed: bool = True) -> None:
        from distinv._util.version import __version__

        self._manager = pluggy.PluginManager(hookspecs.PROJECT)
        self._manager.add_hookspecs(hookspecs)
        self._origins: dict[str, Origin] = {}
        self._register(builtin, Origin("distinv", __version__))
        if installed:
            for entry, origin in _entry_points(tuple(map(_with_mtime, sys.path))):
                self._register(_load(entry), origin)
        for plugin in plugins:
            self._register(plugin, Origin(_describe(plugin), ""))
        self._collected: dict[str, dict[str, tuple[Any, Origin]]] = {}
        # The mistakes of other plugins are reported now. The built-ins wait until they are needed.
        for kind in _HOOKS:
            if any(each.plugin is not builtin for each in self._implementations(kind)):
                self._factories(kind)

    def election(self, choice: str | ElectionFactory) -> ElectionFactory:
        """The factory of this name, or `choice` itself. Raises PluginError for an unknown name."""
        return self._choose("election", choice)

    def multicast(self, choice: str | MulticastFactory) -> MulticastFactory:
        """Like `election`."""
        return self._choose("multicast", choice)

    def discovery(self, choice: str | DiscoveryFactory) -> DiscoveryFactory:
        """Like `election`; what follows a colon behind the name becomes `context.argument`."""
        if not isinstance(choice, str) or ":" not in choice:
            return self._choose("discovery", choice)
        name, _, argument = choice.partition(":")
        factory: DiscoveryFactory = self._choose("discovery", name)

        async def open_with_argument(context: DiscoveryContext) -> Discovery:
            return await factory(evolve(context, argument=argument))

        return open_with_argument

    def transport(self, choice: str | TransportFactory) -> TransportFactory:
        """Like `election`."""
        return self._choose("transport", choice)

    def storage(self, choice: str | StorageFactory) -> StorageFactory:
        """Like `election`."""
        return self._choose("storage", choice)

    def log(self, choice: str | LogFactory, cluster_name: str) -> ChosenLog:
        """The log at this URL, or of this factory. Raises ConfigError, PluginError."""
        from distinv.sharedlog.api import LogContext
        from distinv.sharedlog.urls import ChosenLog, parse_url

        if not isinstance(choice, str):
            return ChosenLog("shared", choice, LogContext("", cluster_name))
        scheme, context = parse_url(choice, cluster_name)
        return ChosenLog(scheme, self._choose("log", scheme), context)

    def observers(self) -> tuple[tuple[str, ObserverFactory], ...]:
        """All observers with their names, in the order of their names."""
        found = self._factories("observer")
        return tuple((name, found[name][0]) for name in sorted(found))

    def names(self, kind: str) -> tuple[str, ...]:
        """What can be chosen for a kind (`election`, `multicast`, …), in alphabetical order."""
        return tuple(sorted(self._factories(kind)))

    def listing(self) -> tuple[Listed, ...]:
        """Everything there is, by kind in the order of the hooks, then by name."""
        return tuple(
            Listed(kind, name, self._factories(kind)[name][1])
            for kind in _HOOKS
            for name in self.names(kind)
        )

    def _choose(self, kind: str, choice: str | _Factory) -> _Factory:
        if not isinstance(choice, str):
            return choice
        found = self._factories(kind)
        if choice not in found:
            choices = ", ".join(sorted(found))
            raise PluginError(f"there is no {kind} {choice!r}; choose one of: {choices}")
        return cast("_Factory", found[choice][0])

    def _register(self, plugin: object, origin: Origin) -> None:
        if self._manager.is_registered(plugin):
            return
        if isinstance(plugin, type):
            raise PluginError(f"the plugin {origin} is a class: give an instance of it")
        name = f"{len(self._origins)} {origin}"
        try:
            self._manager.register(plugin, name)
            self._manager.check_pending()
        except pluggy.PluginValidationError as error:
            raise PluginError(f"the plugin {origin} does not fit: {_one_line(error)}") from error
        if not self._manager.get_hookcallers(plugin):
            raise PluginError(f"the plugin {origin} has no function that is marked @hookimpl")
        self._origins[name] = origin

    def _implementations(self, kind: str) -> list[pluggy.HookImpl]:
        caller: pluggy.HookCaller = getattr(self._manager.hook, _HOOKS[kind])
        return caller.get_hookimpls()

    def _factories(self, kind: str) -> dict[str, tuple[Any, Origin]]:
        """Return the factories by name. Plugins are called one by one, so an error can name one."""
        if kind in self._collected:
            return self._collected[kind]
        found: dict[str, tuple[Any, Origin]] = {}
        for implementation in self._implementations(kind):
            origin = self._origins[implementation.plugin_name]
            for name, factory in _ask(implementation, kind, origin):
                if name in found:
                    raise PluginError(
                        f"two plugins bring the {kind} {name!r}: "
                        f"{found[name][1]} and {origin}; remove one"
                    )
                found[name] = (factory, origin)
        self._collected[kind] = found
        return found


def plugins_with(plugins: Iterable[object]) -> Plugins:
    """`Plugins(plugins)`, for whoever is made many times, as clients are."""
    given = tuple(plugins)
    return Plugins(given) if given else _installed(tuple(sys.path))


@lru_cache(maxsize=1)
def _installed(path: tuple[str, ...]) -> Plugins:
    return Plugins()


@lru_cache(maxsize=1)
def _entry_points(path: tuple[tuple[str, int], ...]) -> list[tuple[EntryPoint, Origin]]:
    """Find the installed plugins. This is slow: it reads every package's metadata."""
    from importlib.metadata import entry_points

    return [(entry, _origin_of(entry)) for entry in entry_points(group=hookspecs.PROJECT)]


def _with_mtime(directory: str) -> tuple[str, int]:
    """Installing or removing a package changes the time of its directory."""
    try:
        return directory, os.stat(directory or ".").st_mtime_ns
    except OSError:
        return directory, 0


def _ask(implementation: pluggy.HookImpl, kind: str, origin: Origin) -> list[tuple[str, object]]:
    hook = _HOOKS[kind]
    if implementation.wrapper or implementation.hookwrapper:
        raise PluginError(f"{hook} of {origin} is a wrapper, but there is nothing to wrap")
    try:
        answer: Any = implementation.function()
        pairs = list(answer.items() if isinstance(answer, Mapping) else answer)
    except Exception as error:
        raise PluginError(f"{hook} of {origin} failed: {_one_line(error)}") from error
    for pair in pairs:
        _check(pair, hook, origin)
    return pairs


def _check(pair: object, hook: str, origin: Origin) -> None:
    if not isinstance(pair, tuple) or len(pair) != 2:
        raise PluginError(f"{hook} of {origin} returns {pair!r} instead of (name, factory)")
    name, factory = pair
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise PluginError(
            f"{hook} of {origin} returns the name {name!r}: take 1 to 32 of a-z, 0-9, - and _"
        )
    if not callable(factory):
        raise PluginError(f"{hook} of {origin}: {name!r} is {factory!r} and not a factory")


def _load(entry: EntryPoint) -> object:
    try:
        return entry.load()
    except Exception as error:
        raise PluginError(
            f"the plugin {entry.name!r} of {_origin_of(entry)} cannot be loaded: "
            f"{_one_line(error)}; repair or uninstall it"
        ) from error


def _origin_of(entry: EntryPoint) -> Origin:
    if entry.dist is None:
        return Origin(entry.value, "")
    return Origin(entry.dist.name, entry.dist.version)


def _describe(plugin: object) -> str:
    if isinstance(plugin, ModuleType):
        return plugin.__name__
    kind = plugin if isinstance(plugin, type) else type(plugin)
    return f"{kind.__module__}.{kind.__qualname__}"


def _one_line(error: BaseException) -> str:
    return f"{type(error).__name__}: {' '.join(str(error).split())}"
