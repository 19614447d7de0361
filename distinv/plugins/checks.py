"""Check plugins against the protocols of their extension points, without calling their methods.

Some mistakes show only when a method is called. A plugin that may have one gets a proxy, which
raises `PluginError` at that call. All other plugins are used directly, and pay nothing.

A shared log has many callers, so a proxy also checks its results for None. For the other kinds, the
caller does that.
"""

import inspect
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any

from distinv._util.plugin_errors.missing_results import RESULTS, refuse_call, required_result
from distinv._util.plugin_errors.startup_failures import blaming

# `Refreshing` is omitted, because a discovery for 0.1 may have an unrelated method `refresh`.
_INTERFACES = {
    "election": ("election.api", "Election"),
    "multicast": ("multicast.api", "Multicast", "Acknowledged", "WatchesPeers"),
    "discovery": ("discovery.api", "Discovery"),
    "transport": (
        "transport.api",
        "Transport",
        "GroupTransport",
        "ReliableTransport",
        "WatchingTransport",
    ),
    "storage": ("storage.api", "Storage"),
    "log": ("sharedlog.api", "SharedLog"),
    "observer": ("plugins.observer", "Observer"),
}
"""For each kind of plugin: its module, its required protocol, and its optional protocols."""

_OPTIONAL_METHODS = {
    "on_deadline": "when deadline() returns a time",
    "destroy": "in demos and tests",
}
"""The methods of required protocols that a plugin may omit, and when each is needed after all."""


def checked(kind: str, name: str, factory: Any) -> Any:
    """Wrap a factory so that it raises a `PluginError` if it fails or returns an invalid plugin."""

    def create(context: object) -> Any:
        with blaming(kind, name):
            check_factory(kind, factory)
            plugin = factory(context)
            if problems := "; ".join(_problems(kind, plugin)):
                with suppress(Exception):
                    plugin.close()
                raise TypeError(problems)
            return _with_call_checks(kind, name, plugin)

    async def create_async(context: object) -> Any:
        with blaming(kind, name):
            plugin = await factory(context)
            if problems := "; ".join(_problems(kind, plugin)):
                with suppress(Exception):
                    await plugin.aclose()
                raise TypeError(problems)
            return _with_call_checks(kind, name, plugin)

    return create_async if inspect.iscoroutinefunction(_factory_model(kind)) else create


def check_factory(kind: str, factory: object) -> None:
    """Raise TypeError if distinv cannot call a factory."""
    if problem := _mismatch(factory, _factory_model(kind)):
        raise TypeError(f"the factory {problem}")


def _factory_model(kind: str) -> Any:
    module = import_module(f"distinv.{_INTERFACES[kind][0]}")
    return getattr(module, f"{kind.title()}Factory").__call__


def _problems(kind: str, plugin: object) -> Iterator[str]:
    if plugin is None:
        yield f"the factory returned None, but must return the plugin: My{kind.title()}(context)"
        return
    _module, required, *optional = _INTERFACES[kind]
    for protocol in (required, *optional):
        for name, model in _members(kind, protocol).items():
            if name in _OPTIONAL_METHODS:
                continue
            member = getattr(plugin, name, None)
            if member is None and protocol != required:
                continue
            is_property = isinstance(getattr(type(plugin), name, None), property)
            is_none = member is None and hasattr(plugin, name)
            if is_none and is_property and name in RESULTS.get(kind, ()):
                yield f"{name} returned None, but must return {RESULTS[kind][name]}"
            elif problem := _mismatch(member, model):
                yield f"{name} {problem}"


def _members(kind: str, protocol: str) -> dict[str, Any]:
    module = import_module(f"distinv.{_INTERFACES[kind][0]}")
    members = vars(getattr(module, protocol))
    return {name: model for name, model in members.items() if not name.startswith("_")}


def _mismatch(member: Any, model: Any) -> str:
    """Return the reason why `member` cannot be used like the protocol's `model`, or ""."""
    if member is None:
        return "is missing"
    if isinstance(model, property):
        return "must be an attribute or a property" if inspect.ismethod(member) else ""
    _self, *arguments = inspect.signature(model).parameters
    try:
        with suppress(ValueError):  # Compiled code may have no signature.
            inspect.signature(member, follow_wrapped=False).bind(*arguments)
    except TypeError:
        return f"must be callable with the arguments ({', '.join(arguments)})"
    if inspect.isasyncgenfunction(member):
        return "must not be an async generator"
    if inspect.iscoroutinefunction(model):
        return ""  # A plain function is valid if it returns an awaitable, as many wrappers do.
    return "must not be async" if inspect.iscoroutinefunction(member) else ""


# --- checks at the time of a call -----------------------------------------------------------------


def _with_call_checks(kind: str, name: str, plugin: object) -> object:
    """Return the plugin, or a proxy for it if only a call can show whether a method is wrong."""
    replacements: dict[str, Callable[..., object]] = {}
    _module, required, *_optional = _INTERFACES[kind]
    for method, model in _members(kind, required).items():
        member = getattr(plugin, method, None)
        subject = f"the {kind} {name} is invalid: {method}"
        if method in _OPTIONAL_METHODS and (problem := _mismatch(member, model)):
            message = f"{subject} {problem}. This method is required {_OPTIONAL_METHODS[method]}"
            replacements[method] = partial(refuse_call, message)
        elif kind == "log" and method in RESULTS[kind]:
            replacements[method] = partial(_await_log_result, subject, plugin, method)
        elif inspect.iscoroutinefunction(model) and not inspect.iscoroutinefunction(member):
            replacements[method] = partial(_await_result, subject, plugin, method)
    return _Proxy(plugin, replacements) if replacements else plugin


async def _await_result(subject: str, plugin: object, method: str, *arguments: object) -> object:
    result = getattr(plugin, method)(*arguments)
    if not inspect.isawaitable(result):
        refuse_call(f"{subject} must be async. Define it with `async def`, or return an awaitable")
    return await result


async def _await_log_result(subject: str, log: object, method: str, *arguments: object) -> object:
    result = await _await_result(subject, log, method, *arguments)
    if result is None and method == "last_index":
        return 0  # SQL's `max()` gives None for an empty log.
    return required_result("log", method, result)


class _Proxy:
    """A plugin with some methods replaced. The plugin itself is unchanged, and may be immutable."""

    def __init__(self, plugin: object, replacements: dict[str, Callable[..., object]]) -> None:
        # `isinstance` looks for a protocol's methods without `getattr`.
        self.__dict__ = {name: inspect.getattr_static(plugin, name, None) for name in dir(plugin)}
        self._parts = plugin, replacements

    def __getattribute__(self, name: str) -> Any:
        # Unlike `__getattr__`, this also forwards `__class__`, which `isinstance` reads.
        plugin, replacements = object.__getattribute__(self, "_parts")
        return replacements[name] if name in replacements else getattr(plugin, name)
