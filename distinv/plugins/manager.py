"""`Plugins`: the registry of plugin factories, by kind and name.

Only this module, the hook specifications and the built-ins depend on pluggy. The registry is used
only at startup; clusters and clients keep just the factories.
"""

from __future__ import annotations

import logging
import os
import re
import sys
from collections.abc import Iterable, Mapping
from functools import cache, lru_cache
from types import ModuleType
from typing import TYPE_CHECKING, Any, cast

import pluggy
from attrs import evolve, frozen

from distinv._util.plugin_errors.exception_reports import report_exception
from distinv._util.plugin_errors.startup_failures import blaming
from distinv.errors import PluginError
from distinv.plugins import builtin, hookspecs
from distinv.plugins.checks import check_factory, checked

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from distinv.discovery.api import DiscoveryFactory
    from distinv.election.api import ElectionFactory
    from distinv.multicast.api import MulticastFactory
    from distinv.plugins.observer import ObserverFactory
    from distinv.sharedlog.api import LogFactory
    from distinv.sharedlog.urls import ChosenLog
    from distinv.storage.api import StorageFactory
    from distinv.transport.api import TransportFactory

LOGGER = logging.getLogger("distinv.plugins")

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


@frozen
class Origin:
    """The package, module or class that provides a plugin."""

    distribution: str
    """Name of the installed package, or the module or class of a plugin passed in code."""
    version: str
    """Version of the package; empty for a plugin passed in code."""

    def __str__(self) -> str:
        return f"{self.distribution} {self.version}".rstrip()


@frozen
class Listed:
    """One row of `distinv plugins`."""

    kind: str
    name: str
    origin: Origin


@frozen
class _Offer:
    """A factory that a hook returned."""

    kind: str
    name: str
    factory: Any
    origin: Origin
    is_optional: bool
    """Whether the plugin is merely installed, and neither built in nor passed in code."""


class Plugins:
    """Registry of the built-in, installed and explicitly passed plugins.

    A broken installed plugin is left out with a warning, because the program may not need it.
    Selecting it then raises an error that gives the cause.

    Args:
        plugins: Additional plugin modules or objects.
        installed: Whether to load plugins from the entry points of installed packages.

    Raises:
        PluginError: If one of `plugins` has no hooks, has a misspelled or failing one, or provides
            a name that is already taken. The message is one line and names the plugin.
    """

    def __init__(self, plugins: Iterable[object] = (), *, installed: bool = True) -> None:
        self._registered: list[object] = [builtin]
        self._offers: list[_Offer] = []
        self._problems: list[str] = []
        self._load_errors: list[PluginError] = []
        self._collected: dict[str, dict[str, _Offer]] = {}
        given = tuple(plugins)
        if installed:
            self._register_installed(given)
        for plugin in given:
            self._register(plugin, Origin(_describe(plugin), ""), is_optional=False)
        # Report conflicts of names now, but load the other built-ins only on demand.
        for offer in self._offers:
            self._factories(offer.kind)
        for problem in self._problems:
            _warn_once(problem)

    def problems(self) -> tuple[str, ...]:
        """Return a message for each installed plugin, or name of one, that was left out."""
        return tuple(self._problems)

    def report_load_errors(self) -> None:
        """Show a trial why plugins were left out, after it has selected an unknown name."""
        for error in self._load_errors:
            report_exception(error)

    def election(self, choice: str | ElectionFactory) -> ElectionFactory:
        """Return the election factory with this name, or `choice` itself if it is a factory.

        Raises:
            PluginError: If the name is unknown.
        """
        return self._choose("election", choice)

    def multicast(self, choice: str | MulticastFactory) -> MulticastFactory:
        """Return the multicast factory with this name, or `choice` itself if it is a factory."""
        return self._choose("multicast", choice)

    def discovery(self, choice: str | DiscoveryFactory) -> DiscoveryFactory:
        """Return the discovery factory with this name, or `choice` itself if it is a factory.

        In a name of the form `NAME:ARGUMENT`, the text after the colon becomes `context.argument`.
        """
        return self._choose_with_argument("discovery", choice)

    def transport(self, choice: str | TransportFactory) -> TransportFactory:
        """Return the transport factory with this name, or `choice` itself if it is a factory.

        In a name of the form `NAME:ARGUMENT`, the text after the colon becomes `context.argument`.
        """
        return self._choose_with_argument("transport", choice)

    def storage(self, choice: str | StorageFactory) -> StorageFactory:
        """Return the storage factory with this name, or `choice` itself if it is a factory."""
        return self._choose("storage", choice)

    def log(self, choice: str | LogFactory, cluster_name: str) -> ChosenLog:
        """Return the shared log for a URL or a factory, without opening it.

        Raises:
            ConfigError: If the URL is invalid.
            PluginError: If no plugin handles the URL's scheme.
        """
        from distinv.sharedlog.api import LogContext
        from distinv.sharedlog.urls import ChosenLog, parse_url, split_acceptance

        if not isinstance(choice, str):
            return ChosenLog("shared", self.load("log", choice), LogContext("", cluster_name))
        scheme, context = parse_url(choice, cluster_name)
        context, accepts_loss = split_acceptance(context)
        return ChosenLog(scheme, self.load("log", scheme), context, accepts_loss)

    def load(self, kind: str, choice: object) -> Any:
        """Check a selected factory, and return a wrapper that checks each plugin that it creates.

        Raises:
            PluginError: If the name is unknown, or the factory has the wrong signature.
        """
        takes_argument = kind in ("discovery", "transport")
        factory = (self._choose_with_argument if takes_argument else self._choose)(kind, choice)
        name = self.name_of(kind, choice)
        with blaming(kind, name):
            check_factory(kind, factory)
        return checked(kind, name, factory)

    def name_of(self, kind: str, choice: object) -> str:
        """Return the name under which a choice is registered, or else its name in Python."""
        if isinstance(choice, str):
            return choice.partition(":")[0]
        unregistered = str(getattr(choice, "__qualname__", type(choice).__qualname__))
        names = (name for name in self.names(kind) if self._choose(kind, name) == choice)
        return next(names, unregistered)

    def switchable(self, kind: str) -> dict[str, Any]:
        """Return all factories of a kind by name. Each is checked only when it is called."""
        return {name: checked(kind, name, self._choose(kind, name)) for name in self.names(kind)}

    def observers(self) -> tuple[tuple[str, ObserverFactory], ...]:
        """Return the name and factory of every observer, sorted by name."""
        found = self._factories("observer")
        return tuple((name, found[name].factory) for name in sorted(found))

    def optional_observers(self) -> tuple[str, ...]:
        """Return the names of the observers that are installed, but were not passed in code."""
        found = self._factories("observer")
        return tuple(name for name, offer in found.items() if offer.is_optional)

    def names(self, kind: str) -> tuple[str, ...]:
        """Return the sorted names available for a kind, such as `election` or `multicast`."""
        return tuple(sorted(self._factories(kind)))

    def listing(self) -> tuple[Listed, ...]:
        """Return all available factories, grouped by kind and sorted by name."""
        return tuple(
            Listed(kind, name, self._factories(kind)[name].origin)
            for kind in _HOOKS
            for name in self.names(kind)
        )

    def _choose[Factory](self, kind: str, choice: str | Factory) -> Factory:
        if not isinstance(choice, str):
            return choice
        found = self._factories(kind)
        if choice not in found:
            choices = ", ".join(sorted(found))
            text = f"unknown {kind} {choice!r}; choose one of: {choices}"
            # The names of a plugin that cannot be loaded are unknown, so any may be the cause.
            self.report_load_errors()
            raise PluginError(". Note: ".join([text, *self._problems]))
        return cast("Factory", found[choice].factory)

    def _choose_with_argument[Factory](self, kind: str, choice: str | Factory) -> Factory:
        if not isinstance(choice, str) or ":" not in choice:
            return self._choose(kind, choice)
        name, _, argument = choice.partition(":")
        factory: Any = self._choose(kind, name)

        async def open_with_argument(context: Any) -> Any:
            return await factory(evolve(context, argument=argument))

        return cast("Factory", open_with_argument)

    def _register_installed(self, given: tuple[object, ...]) -> None:
        """Register the entry points. A broken plugin stays unregistered, so passing it fails."""
        for entry, origin in _entry_points(tuple(map(_with_mtime, sys.path))):
            try:
                plugin = _load(entry)
                self._register(plugin, origin, is_optional=plugin not in given)
            except PluginError as error:
                self._load_errors.append(error)
                self._problems.append(f"{error}; the plugin is disabled, so fix or uninstall it")

    def _register(self, plugin: object, origin: Origin, *, is_optional: bool) -> None:
        """Add all factories of a plugin, or raise PluginError and add none."""
        if plugin in self._registered:
            return
        hooks = _hooks_of(plugin, origin)
        self._offers += _offers_of(hooks, origin, _HOOKS, is_optional=is_optional)
        self._registered.append(plugin)

    def _factories(self, kind: str) -> dict[str, _Offer]:
        """Return the usable factories of one kind, by name."""
        if kind not in self._collected:
            self._collected[kind] = self._collect(kind)
        return self._collected[kind]

    def _collect(self, kind: str) -> dict[str, _Offer]:
        """Assign each name to its plugin.

        A built-in keeps its name. If installed plugins share a name, none gets it, because their
        order may differ between servers.
        """
        from distinv._util.version import __version__

        origin = Origin("distinv", __version__)
        built_in = _offers_of(_built_in_hooks(), origin, [kind], is_optional=False)
        first_offers = {offer.name: offer for offer in built_in}
        usable = dict(first_offers)
        for offer in self._offers:
            if offer.kind != kind:
                continue
            first = first_offers.setdefault(offer.name, offer)
            if first is offer:
                usable[offer.name] = offer
                continue
            conflict = (
                f"two plugins provide the {kind} {offer.name!r}: {first.origin} and {offer.origin}"
            )
            if offer.is_optional and first in built_in:
                self._problems.append(f"{conflict}; the built-in one is used, so rename the other")
            elif offer.is_optional and first.is_optional:
                self._problems.append(f"{conflict}; both are disabled, so remove one")
                usable.pop(offer.name, None)
            else:
                raise PluginError(f"{conflict}; remove one")
        return usable


@cache
def _warn_once(problem: str) -> None:
    """Log a problem once per process, because a program may create several registries."""
    # An undecodable file name in the error would make a log file reject the whole line.
    LOGGER.warning("%s", problem.encode(errors="backslashreplace").decode())


def plugins_with(plugins: Iterable[object]) -> Plugins:
    """Return a registry that includes `plugins`.

    The registry without extra plugins is cached, because programs may create many clients.
    """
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
    """Return a directory and its modification time, for detecting package changes."""
    try:
        return directory, os.stat(directory or ".").st_mtime_ns
    except OSError:
        return directory, 0


def _offers_of(
    hooks: pluggy.HookRelay, origin: Origin, kinds: Iterable[str], *, is_optional: bool
) -> list[_Offer]:
    """Call a plugin's hooks for these kinds, or raise a PluginError that names the plugin."""
    offers = []
    for kind in kinds:
        caller: pluggy.HookCaller = getattr(hooks, _HOOKS[kind])
        for implementation in caller.get_hookimpls():
            for name, factory in _call_hook(implementation, kind, origin):
                offers.append(_Offer(kind, name, factory, origin, is_optional))
    return offers


@cache
def _built_in_hooks() -> pluggy.HookRelay:
    return _hooks_of(builtin, Origin("distinv", ""))


def _hooks_of(plugin: object, origin: Origin) -> pluggy.HookRelay:
    """Validate a plugin in a manager of its own, so that its errors cannot affect the others."""
    if isinstance(plugin, type):
        raise PluginError(f"plugin {origin} is a class; pass an instance instead")
    manager = pluggy.PluginManager(hookspecs.PROJECT)
    manager.add_hookspecs(hookspecs)
    try:
        manager.register(plugin, str(origin))
        manager.check_pending()
    except Exception as error:  # Even a plugin's attributes can raise.
        raise PluginError(f"invalid plugin {origin}: {_one_line(error)}") from error
    if not manager.get_hookcallers(plugin):
        raise PluginError(f"plugin {origin} has no function marked @hookimpl")
    return manager.hook


def _call_hook(
    implementation: pluggy.HookImpl, kind: str, origin: Origin
) -> list[tuple[str, object]]:
    hook = _HOOKS[kind]
    if implementation.wrapper or implementation.hookwrapper:
        raise PluginError(f"{hook} of {origin} is a hook wrapper, which is not supported")
    try:
        answer: Any = implementation.function()
        if answer is None:
            example = f'{{"my-{kind}": My{kind.title()}}}'
            raise TypeError(f"the hook returned None, but must return a dict, such as {example}")
        pairs = list(answer.items() if isinstance(answer, Mapping) else answer)
    except (Exception, SystemExit) as error:
        if kind == "observer":  # Observers are in use without being selected.
            report_exception(error)
        raise PluginError(f"{hook} of {origin} failed: {_one_line(error)}") from error
    for pair in pairs:
        _check(pair, hook, origin)
    return pairs


def _check(pair: object, hook: str, origin: Origin) -> None:
    if not isinstance(pair, tuple) or len(pair) != 2:
        raise PluginError(f"{hook} of {origin} returned {pair!r} instead of (name, factory)")
    name, factory = pair
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise PluginError(
            f"{hook} of {origin} returned the invalid name {name!r}; use 1 to 32 characters from "
            "a-z, 0-9, - and _"
        )
    if not callable(factory):
        raise PluginError(
            f"{hook} of {origin} returned {factory!r} for {name!r}, which is not a factory"
        )


def _load(entry: EntryPoint) -> object:
    try:
        return entry.load()
    except (Exception, SystemExit) as error:  # Some modules exit if a dependency is missing.
        raise PluginError(
            f"plugin {entry.name!r} from {_origin_of(entry)} cannot be loaded: {_one_line(error)}"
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
