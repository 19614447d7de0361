"""Every face of the inventory has the methods that docs/inventory.md shows, and has them alike."""

from __future__ import annotations

import inspect
import re
from pathlib import Path
from typing import Any, TypeAlias, get_type_hints

import blocking_face
import pytest
from attrs import frozen

import distinv
import distinv.sync
from distinv.api.asks import ReadOptions
from distinv.api.calls import CommandOptions
from distinv.api.methods import AsyncInventory

PAGE = Path(__file__).parents[2] / "docs" / "inventory.md"
_BLOCK = re.compile(r"^<!-- test: interface -->\n```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_METHOD = re.compile(r"^(\w+)\((.*?)\) -> ([^\n]+)$", re.MULTILINE | re.DOTALL)

Parameter: TypeAlias = tuple[str, Any, Any]
"""Name, kind and default."""

PUBLIC = {name for name in vars(AsyncInventory) if not name.startswith("_")}
ASYNC = distinv.InventoryClient
FACES = {"async": ASYNC, "sync": distinv.sync.InventoryClient, "store": distinv.InventoryStore}

TIMEOUT = ("timeout", inspect.Parameter.KEYWORD_ONLY, None)
OPTIONS = ("options", inspect.Parameter.VAR_KEYWORD, inspect.Parameter.empty)
SHARED: dict[str, list[Parameter]] = {
    "Commands": [TIMEOUT, OPTIONS],
    "Questions": [OPTIONS],
    "Others": [],
    "Clients": [],
}
"""What the methods of a group have besides what is shown, by the first word about the group."""


@frozen
class Told:
    """A method as the page shows it."""

    group: str
    name: str
    parameters: str
    returns: str

    def __str__(self) -> str:
        return self.name


def groups() -> dict[str, tuple[str, str]]:
    """The comment above each group of methods, and the methods."""
    (block,) = _BLOCK.findall(PAGE.read_text("utf-8"))
    parts = [part.partition("\n") for part in block.split("\n# ")[1:]]
    return {title.split()[0].strip("."): (title, methods) for title, _, methods in parts}


TOLD = [
    Told(group, *found) for group, (_, text) in groups().items() for found in _METHOD.findall(text)
]


def shape(function: Any) -> list[Parameter]:
    """The parameters of a function but for `self`."""
    parameters = inspect.signature(function).parameters.values()
    return [(each.name, each.kind, each.default) for each in parameters if each.name != "self"]


def returns(face: type, method: Any) -> str:
    """What a method returns, as the page calls it."""
    annotation = str(method.__annotations__["return"])
    if hasattr(method, "__wrapped__"):  # by a decorator that makes a context manager of it
        annotation = annotation.replace("Iterator", "ContextManager")
    return annotation.removeprefix("Async") if face is ASYNC else annotation


@pytest.mark.parametrize("face", FACES.values(), ids=FACES)
@pytest.mark.parametrize("told", TOLD, ids=str)
def test_a_method_is_as_it_is_shown(face: type, told: Told) -> None:
    if told.group == "Clients" and face is distinv.InventoryStore:
        assert not hasattr(face, told.name)
        return
    method = getattr(face, told.name)
    shown = shape(eval(f"(lambda {told.parameters}: None)"))
    assert shape(method) == shown + SHARED[told.group]
    assert returns(face, method) == told.returns
    hints = get_type_hints(inspect.unwrap(method))
    assert hints.keys() == {"return", *(name for name, *_ in shape(method))}
    assert inspect.getdoc(method)


@pytest.mark.parametrize("face", FACES.values(), ids=FACES)
def test_the_client_waits_by_await_and_the_others_block(face: type) -> None:
    for name in sorted(PUBLIC):
        method = inspect.unwrap(getattr(face, name))
        iterates = str(method.__annotations__["return"]).startswith("AsyncIterator")
        waits = inspect.iscoroutinefunction(method) or iterates
        assert waits == (face is ASYNC), name


def test_every_method_is_shown() -> None:
    assert sorted(told.name for told in TOLD) == sorted({*PUBLIC, "cluster"})


@pytest.mark.parametrize(
    ("group", "options"), [("Commands", CommandOptions), ("Questions", ReadOptions)]
)
def test_the_options_that_all_take_are_named(group: str, options: Any) -> None:
    title, _ = groups()[group]
    named = title.partition("Each also takes ")[2].strip(".").split(", ")
    assert sorted(named) == sorted({*get_type_hints(options), "timeout"})


@pytest.mark.parametrize("name", blocking_face.MADE)
def test_the_blocking_face_is_made_from_the_other(name: str) -> None:
    """Else run `python tests/inventory/blocking_face.py`."""
    made = blocking_face.FOLDER / f"{blocking_face.MADE[name]}.py"
    assert made.read_text("utf-8") == blocking_face.blocking(name)
