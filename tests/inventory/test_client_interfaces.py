"""The async client, sync client and store all have the same methods."""

import inspect
import pkgutil
from annotationlib import Format, get_annotations
from functools import wraps
from typing import Any, TypeAlias, get_type_hints
from unittest.mock import create_autospec

import pytest

import distinv
import distinv.sync
from distinv.api import calls, query_builders
from distinv.api.blocking import run_now
from distinv.api.calls import CommandOptions
from distinv.api.query_builders import ReadOptions
from distinv.methods.async_inventory import AsyncInventory

Parameter: TypeAlias = tuple[str, Any, Any]
"""Name, kind and default."""

PUBLIC = {name for name in dir(AsyncInventory) if not name.startswith("_")}
ASYNC = distinv.InventoryClient
CLASSES = {"async": ASYNC, "sync": distinv.sync.InventoryClient, "store": distinv.InventoryStore}


def options_of(options: type) -> list[Parameter]:
    return [
        (name, inspect.Parameter.KEYWORD_ONLY, "linearizable" if name == "read" else None)
        for name in options.__annotations__
    ]


SHARED: dict[str, list[Parameter]] = {
    "Commands": options_of(CommandOptions),
    "Queries": options_of(ReadOptions),
}
"""The trailing parameters that all commands, or all queries, share."""


def shape(function: Any) -> list[Parameter]:
    """Return the parameters of a function, except `self`."""
    parameters = inspect.signature(function).parameters.values()
    return [(each.name, each.kind, each.default) for each in parameters if each.name != "self"]


def returns(face: type, method: Any) -> str:
    """Return a method's return type, in its blocking form."""
    annotation = str(get_annotations(method, format=Format.STRING)["return"]).removeprefix(
        "Abstract"
    )
    return annotation.removeprefix("Async") if face is ASYNC else annotation


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
@pytest.mark.parametrize("name", sorted({*PUBLIC, "cluster"}))
def test_method_matches_the_async_client_and_is_documented(face: type, name: str) -> None:
    if name == "cluster" and face is distinv.InventoryStore:
        assert not hasattr(face, name)
        return
    method, original = getattr(face, name), getattr(ASYNC, name)
    assert shape(method) == shape(original)
    assert returns(face, method) == returns(ASYNC, original)
    hints = get_type_hints(method)
    assert hints.keys() == {"return", *(name for name, *_ in shape(method))}
    assert inspect.getdoc(method)


@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
def test_only_the_async_client_has_async_methods(face: type) -> None:
    for name in sorted(PUBLIC):
        method = getattr(face, name)
        iterates = str(get_annotations(method, format=Format.STRING)["return"]).startswith(
            ("Async", "AbstractAsync")
        )
        waits = inspect.iscoroutinefunction(method) or iterates
        assert waits == (face is ASYNC), name


@pytest.mark.parametrize("face", [*CLASSES.values(), distinv.sync.PartitionedClient])
def test_unwrapping_a_method_preserves_whether_it_is_async(face: type) -> None:
    """FastAPI and `Mock(spec=...)` unwrap a method before inspecting it."""
    for name, method in inspect.getmembers(face, inspect.isfunction):
        is_async = inspect.iscoroutinefunction(method)
        assert inspect.iscoroutinefunction(inspect.unwrap(method)) == is_async, name


def test_wraps_preserves_the_signature_of_a_bound_method() -> None:
    with distinv.InventoryStore() as store:
        decorated = wraps(store.level)(lambda *args, **kwargs: None)
        assert inspect.signature(decorated) == inspect.signature(store.level)


def test_every_command_builder_is_exported() -> None:
    """Every function that takes command options must be in its module's `__all__`."""
    topics = pkgutil.iter_modules(distinv.api.builders.__path__, "distinv.api.builders.")
    builders = {
        name
        for module in [calls, *(pkgutil.resolve_name(topic.name) for topic in topics)]
        for name, each in inspect.getmembers(module, inspect.isfunction)
        if get_annotations(each, format=Format.STRING).get("options") == "Unpack[CommandOptions]"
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


@pytest.mark.slow
@pytest.mark.parametrize("face", CLASSES.values(), ids=CLASSES)
def test_autospec_mock_checks_arguments_of_derived_methods(face: type) -> None:
    mock = create_autospec(face, instance=True)
    mock.ship.return_value = "receipt"
    result = mock.ship({"MUG": 1}, timeout=1.0)
    assert (run_now(result) if face is ASYNC else result) == "receipt"
    mock.ship.assert_called_once_with(lines={"MUG": 1}, timeout=1.0)
    with pytest.raises(TypeError, match="'lines'"):
        mock.ship()
