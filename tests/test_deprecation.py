"""A deprecated name is the same object as its replacement, and warns at the line that uses it."""

from __future__ import annotations

import sys
from importlib import import_module
from types import ModuleType

import pytest

import distinv
from distinv._util.deprecation import deprecated_aliases


def test_old_calls_module_warns_and_names_its_replacement() -> None:
    import_module("distinv.inventory.calls")  # No warning yet, as tools import every module.
    message = r"distinv\.inventory\.calls\.ship is deprecated: use distinv\.calls\.ship$"
    with pytest.warns(DeprecationWarning, match=message) as caught:
        from distinv.inventory.calls import ship
    assert ship is distinv.calls.ship
    assert [warning.filename for warning in caught] == [__file__]


def test_star_import_of_moved_module_gets_its_names() -> None:
    namespace: dict[str, object] = {}
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        exec("from distinv.inventory.calls import *", namespace)
    assert namespace["receive"] is distinv.calls.receive


@pytest.fixture
def module(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.setitem(sys.modules, "shop", ModuleType("shop"))
    return sys.modules["shop"]


def test_renamed_name_warns_and_unknown_name_raises(module: ModuleType) -> None:
    deprecated_aliases("shop", {"Article": "distinv.Item"})
    with pytest.warns(DeprecationWarning, match=r"shop\.Article is deprecated: use distinv\.Item"):
        assert module.Article is distinv.Item
    assert "Article" in dir(module)
    with pytest.raises(AttributeError, match="module 'shop' has no attribute 'Other'"):
        module.Other  # noqa: B018


def test_deprecated_aliases_leave_lazy_names_working(module: ModuleType) -> None:
    vars(module).update(__getattr__=str.upper, __dir__=lambda: ["lazy"])
    deprecated_aliases("shop", {"Article": "distinv.Item"})
    assert module.lazy == "LAZY"
    assert dir(module) == ["Article", "lazy"]
