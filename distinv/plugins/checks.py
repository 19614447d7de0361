"""Check plugins against the protocols of their extension points, without calling their methods."""

from __future__ import annotations

import dis
import inspect
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from itertools import pairwise
from types import FunctionType
from typing import Any

from distinv._util.blame import blaming

# `Refreshing` is omitted, because a discovery for 0.1 may have an unrelated method `refresh`.
_INTERFACES = {
    "election": ("election.api", "Election"),
    "multicast": ("multicast.api", "Multicast", "Acknowledged"),
    "discovery": ("discovery.api", "Discovery"),
    "transport": ("transport.api", "Transport", "GroupTransport", "ReliableTransport"),
    "storage": ("storage.api", "Storage"),
    "log": ("sharedlog.api", "SharedLog"),
    "observer": ("plugins.observer", "Observer"),
}
"""For each kind of plugin: its module, its required protocol, and its optional protocols."""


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
            return plugin

    async def create_async(context: object) -> Any:
        with blaming(kind, name):
            plugin = await factory(context)
            if problems := "; ".join(_problems(kind, plugin)):
                with suppress(Exception):
                    await plugin.aclose()
                raise TypeError(problems)
            return plugin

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
        yield "the factory returned None"
        return
    module, required, *optional = _INTERFACES[kind]
    # Servers never destroy a log, and never wake a plugin that sets no deadline.
    has_no_timer = _returns_only_literals(getattr(plugin, "deadline", None))
    unused = ("destroy", "on_deadline") if has_no_timer else ("destroy",)
    for protocol in (required, *optional):
        for name, model in vars(getattr(import_module(f"distinv.{module}"), protocol)).items():
            if name.startswith("_") or name in unused:
                continue
            if (member := getattr(plugin, name, None)) is None:
                if protocol == required:
                    yield f"{name} is missing"
            elif problem := _mismatch(member, model):
                yield f"{name} {problem}"


def _mismatch(member: Any, model: Any) -> str:
    """Return the reason why `member` cannot be used like the protocol's `model`, or ""."""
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
        # A plain function is valid if it returns an awaitable, as many wrappers do.
        return "must be async" if _returns_only_literals(member) else ""
    return "must not be async" if inspect.iscoroutinefunction(member) else ""


def _returns_only_literals(method: object) -> bool:
    """Return True if a plain function certainly returns nothing but None, constants or lists."""
    function = getattr(method, "__func__", method)
    lazy = inspect.CO_COROUTINE | inspect.CO_GENERATOR
    if type(function) is not FunctionType or function.__code__.co_flags & lazy:
        return False
    results = {
        step.opname == "RETURN_CONST"
        or (before.opname in ("LOAD_CONST", "BUILD_LIST") and not step.is_jump_target)
        for before, step in pairwise(dis.get_instructions(function))
        if step.opname.startswith("RETURN_")
    }
    return results == {True}
