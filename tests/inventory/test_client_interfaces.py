"""The async client, sync client and store all have the methods that docs/use/inventory.md lists."""

from __future__ import annotations

import inspect
import pkgutil
import re
from functools import wraps
from pathlib import Path
from typing import Any, TypeAlias, get_type_hints
from unittest.mock import create_autospec

import pytest
from attrs import frozen

import distinv
import distinv.sync
from distinv.api import calls, query_builders
from distinv.api.blocking import run_now
from distinv.api.calls import CommandOptions
from distinv.api.query_builders import ReadOptions
from distinv.frontend.methods import AsyncInventory

PAGE = Path(__file__).parents[2] / "docs" / "use/inventory.md"
_BLOCK = re.compile(r"^<!-- test: interface -->\n```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_METHOD = re.compile(r"^(\w+)\((.*?)\) -> ([^\n]+)$", re.MULTILINE | re.DOTALL)

Parameter: TypeAlias = tuple[str, Any, Any]
"""Name, kind and default."""

PUBLIC = {name for name in dir(AsyncInventory) if not name.startswith("_")}
ASYNC = distinv.InventoryClient
CLASSES = {"async": ASYNC, "sync": distinv.sync.InventoryClient, "store": distinv.InventoryStore}


def options_of(options: type) -> list[Parameter]:
    named = [
        (name, inspect.Parameter.KEYWORD_ONLY, "linearizable" if name == "read" else None)
        for name in options.__annotations__
    ]
    return [*named, ("options", inspect.Parameter.VAR_KEYWORD, inspect.Parameter.empty)]


SHARED: dict[str, list[Parameter]] = {
    "Commands": options_of(CommandOptions),
    "Queries": options_of(ReadOptions),
    "Others": [],
    "Clients": [],
}
"""Parameters that a group's methods share but the page omits, by first word of the heading."""


@frozen
class Documented:
    """A method as it is documented on the page."""

    group: str
    name: str
    parameters: str
    returns: str

    def __str__(self) -> str:
        return self.name


def groups() -> dict[str, tuple[str, str]]:
    """Return the heading comment and the method listing of each group."""
    (block,) = _BLOCK.findall(PAGE.read_text("utf-8"))
    parts = [part.partition("\n") for part in block.split("\n# ")[1:]]
    return {title.split()[0].strip("."): (title, methods) for title, _, methods in parts}


DOCUMENTED = [
    Documented(group, *found)
    for group, (_, text) in groups().items()
    for found in _METHOD.findall(text)
]


def shape(function: Any) -> list[Parameter]:
    """Return the parameters of a function, except `self`."""
    parameters = inspect.signature(function).parameters.values()
    return [(each.name, each.kind, each.default) for each in parameters if each.name != "self"]


def returns(face: type, method: Any) -> str:
    """Return a method's return type, spelled as on the page."""
    annotation = str(method.__annotations__["return"]).removeprefix("Abstract")
    return annotation.removeprefix("Async") if face is ASYNC else annotation


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
@pytest.mark.parametrize("documented", DOCUMENTED, ids=str)
def test_method_matches_its_documented_signature(face: type, documented: Documented) -> None:
    if documented.group == "Clients" and face is distinv.InventoryStore:
        assert not hasattr(face, documented.name)
        return
    method = getattr(face, documented.name)
    shown = shape(eval(f"(lambda {documented.parameters}: None)"))
    assert shape(method) == shown + SHARED[documented.group]
    assert returns(face, method) == documented.returns
    hints = get_type_hints(method)
    assert hints.keys() == {"return", *(name for name, *_ in shape(method))}
    assert inspect.getdoc(method)


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
def test_only_the_async_client_has_async_methods(face: type) -> None:
    for name in sorted(PUBLIC):
        method = getattr(face, name)
        iterates = str(method.__annotations__["return"]).startswith(("Async", "AbstractAsync"))
        waits = inspect.iscoroutinefunction(method) or iterates
        assert waits == (face is ASYNC), name


@pytest.mark.parametrize("face", [*CLASSES.values(), distinv.sync.PartitionedClient])
def test_unwrapping_a_method_preserves_whether_it_is_async(face: type) -> None:
    """FastAPI, and `Mock(spec=...)` in Python 3.13, unwrap a method before inspecting it."""
    for name, method in inspect.getmembers(face, inspect.isfunction):
        is_async = inspect.iscoroutinefunction(method)
        assert inspect.iscoroutinefunction(inspect.unwrap(method)) == is_async, name


def test_wraps_preserves_the_signature_of_a_bound_method() -> None:
    with distinv.InventoryStore() as store:
        decorated = wraps(store.level)(lambda *args, **kwargs: None)
        assert inspect.signature(decorated) == inspect.signature(store.level)


def test_every_method_is_documented() -> None:
    assert sorted(documented.name for documented in DOCUMENTED) == sorted({*PUBLIC, "cluster"})


@pytest.mark.parametrize(
    ("group", "options"), [("Commands", CommandOptions), ("Queries", ReadOptions)]
)
def test_shared_options_are_documented(group: str, options: Any) -> None:
    title, _ = groups()[group]
    named = title.partition("Each also takes ")[2].strip(".").split(", ")
    assert sorted(named) == sorted(get_type_hints(options))


def test_every_command_builder_is_exported() -> None:
    """Every function that takes command options must be in its module's `__all__`."""
    topics = pkgutil.iter_modules(distinv.api.builders.__path__, "distinv.api.builders.")
    builders = {
        name
        for module in [calls, *(pkgutil.resolve_name(topic.name) for topic in topics)]
        for name, each in inspect.getmembers(module, inspect.isfunction)
        if each.__annotations__.get("options") == "Unpack[CommandOptions]"
    }
    assert builders == calls.BUILDERS.keys() == {*distinv.calls.__all__} - {"Call"}


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
def test_every_builder_is_exposed_as_a_method(face: type) -> None:
    for name, builder in (calls.BUILDERS | query_builders.BUILDERS).items():
        method = getattr(face, name)
        options = SHARED["Commands" if name in calls.BUILDERS else "Queries"]
        assert shape(method) == shape(builder)[:-1] + options
        missing = {*inspect.getdoc(builder).splitlines()} - {*inspect.getdoc(method).splitlines()}
        assert all("**options:" in line for line in missing)


def test_sync_client_has_every_method_of_the_async_client() -> None:
    for name in {name for name in dir(ASYNC) if not name.startswith("_")} - {"open", "aclose"}:
        method = getattr(distinv.sync.InventoryClient, name)
        if not isinstance(method, property):
            assert shape(method) == shape(getattr(ASYNC, name))
            assert not inspect.iscoroutinefunction(method)


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
def test_autospec_mock_checks_arguments_of_derived_methods(face: type) -> None:
    mock = create_autospec(face, instance=True)
    mock.ship.return_value = "receipt"
    result = mock.ship({"MUG": 1}, timeout=1.0)
    assert (run_now(result) if face is ASYNC else result) == "receipt"
    mock.ship.assert_called_once_with(lines={"MUG": 1}, timeout=1.0)
    with pytest.raises(TypeError, match="'lines'"):
        mock.ship()
