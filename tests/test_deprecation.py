"""A deprecated name is the same object as its replacement, and warns at the line that uses it."""

from __future__ import annotations

import ast
import sys
from importlib import import_module, reload
from inspect import iscoroutinefunction, signature
from pathlib import Path
from types import ModuleType

import anyio
import pytest
from attrs import evolve

import distinv
from distinv._util.deprecation import deprecated_aliases, renamed_members

RELEASED_CALLS = """
Accepted Any BUILDERS Backend Call Callable Command CommandOptions Count CountBelowCommitted Generic
IMPLICIT_TRUE InsufficientStock InvalidRequest Iterable LIMITS LineRow Lines Literal MAIN
OPEN_ATTEMPTS Operation OutcomeUnknown Receipt Reservation Sequence Sourcing T T_co Timeout
TooManyLines TypeVar TypedDict UUID Unpack accepted_or_raise adjust amend annotations apply_count
as_happened backorder call_of cast catalog checked_key commands commit concerns_holds datetime
delete_item delete_location discard_count evolve exact_int execute explain_open_orders extend flag
frozen fulfill is_sheet is_text may_ignore_time metadata_of msgspec open_count outcomes purchase
put_item put_location query_builders reading_replayed_result receipt_of receive record_count
record_sheet release remove_from_count reservations reserve reverse rows_of send send_observed
set_on_hand set_reorder_point set_thresholds ship sourcing_of stock stocktakes text text_id
timedelta together transfer warn_if_ended warn_if_not_restocked warn_if_reopened
warn_of_doubtful_corrections warn_of_ended_receipt warn_of_unused_times with_defaults with_outcome
"""


def test_old_calls_module_warns_and_names_its_replacement() -> None:
    import_module("distinv.inventory.calls")  # No warning yet, as tools import every module.
    message = r"distinv\.inventory\.calls\.ship is deprecated: use distinv\.calls\.ship$"
    with pytest.warns(DeprecationWarning, match=message) as caught:
        from distinv.inventory.calls import ship
    assert ship is distinv.calls.ship
    assert [warning.filename for warning in caught] == [__file__]


def test_star_import_from_a_moved_module_still_works() -> None:
    namespace: dict[str, object] = {}
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        exec("from distinv.inventory.calls import *", namespace)
    assert namespace["receive"] is distinv.calls.receive


def test_old_calls_module_offers_exactly_the_released_names() -> None:
    namespace: dict[str, object] = {}
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        exec("from distinv.inventory.calls import *", {}, namespace)
    assert sorted(namespace) == RELEASED_CALLS.split()


def test_old_calls_module_does_not_gain_new_names(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.api.calls.new_helper", object(), raising=False)
    old_calls = reload(import_module("distinv.inventory.calls"))
    assert "new_helper" not in dir(old_calls)


def test_stub_of_old_calls_module_has_exactly_the_released_names() -> None:
    stub = Path(distinv.__file__).parent / "inventory/calls.pyi"
    names = set()
    for node in ast.walk(ast.parse(stub.read_text("utf-8"))):
        if isinstance(node, ast.alias):
            names.add(node.asname)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            names.add(node.id)
    assert names == set(RELEASED_CALLS.split())


@pytest.fixture
def module(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.setitem(sys.modules, "shop", ModuleType("shop"))
    return sys.modules["shop"]


def test_deprecated_name_warns_and_unknown_name_raises(module: ModuleType) -> None:
    deprecated_aliases("shop", {"Article": "distinv.Item"})
    with pytest.warns(DeprecationWarning, match=r"shop\.Article is deprecated: use distinv\.Item"):
        assert module.Article is distinv.Item
    assert "Article" in dir(module)
    with pytest.raises(AttributeError, match="module 'shop' has no attribute 'Other'"):
        module.Other  # noqa: B018


def test_deprecated_aliases_do_not_break_lazy_imports(module: ModuleType) -> None:
    vars(module).update(__getattr__=str.upper, __dir__=lambda: ["lazy"])
    deprecated_aliases("shop", {"Article": "distinv.Item"})
    assert module.lazy == "LAZY"
    assert dir(module) == ["Article", "lazy"]


@pytest.mark.parametrize("module", ["distinv.multicast.api", "distinv.runtime.observers"])
def test_star_import_includes_both_old_and_new_names(module: str) -> None:
    """The second module has an `__all__`, and the first does not."""
    namespace: dict[str, object] = {}
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        exec(f"from {module} import *", namespace)
    assert namespace["Tell"] is namespace["LogMessage"]


# --- members of classes -------------------------------------------------------------------------


def test_old_setting_name_is_accepted_as_argument_and_attribute() -> None:
    message = r"Timing\.order_us is deprecated: use admin_timeout_us$"
    with pytest.warns(DeprecationWarning, match=message) as caught:
        timing = distinv.Timing(order_us=7)
    assert timing == distinv.Timing(admin_timeout_us=7)
    assert [warning.filename for warning in caught] == [__file__]
    with pytest.warns(DeprecationWarning, match=message):
        assert timing.order_us == 7


def test_evolve_accepts_old_setting_name() -> None:
    with pytest.warns(DeprecationWarning, match="use catch_up_max_entries"):
        limits = evolve(distinv.Limits(page_rows=5), forfeit_entries=7)
    assert limits == distinv.Limits(page_rows=5, catch_up_max_entries=7)


@renamed_members(old_add="add", old_fetch="fetch")
class Renamed:
    def add(self, a: int, *, b: int) -> int:
        return a + b

    async def fetch(self, a: int) -> int:
        return a


def test_old_method_name_warns_and_calls_the_new_method() -> None:
    with pytest.warns(DeprecationWarning, match=r"Renamed\.old_add is deprecated: use add$"):
        assert Renamed().old_add(1, b=2) == 3
    assert signature(Renamed.old_add) == signature(Renamed.add)


def test_old_name_of_async_method_is_a_coroutine_function() -> None:
    assert iscoroutinefunction(Renamed.old_fetch)
    with pytest.warns(DeprecationWarning, match="use fetch"):
        assert anyio.run(Renamed().old_fetch, 4) == 4
