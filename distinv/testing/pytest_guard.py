"""The pytest setting `distinv_stand_in`, which keeps an application's tests from real servers.

Every project that has distinv installed loads this module, even if its tests never use distinv.
Importing the clients is slow, so the stand-in is installed only when a blocking client exists.
"""

from __future__ import annotations

import sys
from collections.abc import Generator
from threading import RLock, get_ident
from typing import TYPE_CHECKING

import pytest

from distinv._util import under_test

if TYPE_CHECKING:
    from distinv.testing.stand_in import StandIn


class PytestGuard:
    """A pytest plugin that announces the run, and follows the fixture `distinv_inventory`."""

    def __init__(self, config: pytest.Config) -> None:
        self._run = under_test.PytestRun(
            is_guarded=config.getini("distinv_stand_in"),
            project=config.rootpath,
            base_temp=lambda: config.getoption("basetemp", None),
            redirect_blocking_clients=self._install_stand_in,
        )
        self._outer_run = under_test.pytest_run
        """The run whose test has started this one in the same process, if any."""
        self._stand_in: StandIn | None = None
        self._installing = RLock()
        self._inventories: list[object] = []
        """The values of the fixtures named `distinv_inventory` that are set up, innermost last."""
        self._setups: dict[int, pytest.FixtureRequest | None] = {}
        """The request of the fixture that each thread is setting up."""

    def begin(self) -> None:
        under_test.set_pytest_run(self._run)
        if "distinv.sync.client" in sys.modules:  # An earlier plugin may have created a client.
            self._install_stand_in()

    def end(self) -> None:
        if self._stand_in is not None:
            self._stand_in.uninstall()
        if self._run.is_guarded:
            under_test.has_run_tests = True
        under_test.set_pytest_run(self._outer_run)

    def _install_stand_in(self) -> None:
        if not self._run.is_guarded:
            return
        from distinv.testing.stand_in import StandIn

        with self._installing:
            if self._stand_in is None:
                self._stand_in = StandIn(self._current_inventories)
                self._stand_in.install()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
    ) -> Generator[None, object, object]:
        """Follow the fixture by its name, because a project may define its own."""
        __tracebackhide__ = True  # The failure of a fixture is not distinv's.
        outer = self._setups.get(get_ident())
        self._setups[get_ident()] = request
        try:
            value = yield
        finally:
            self._setups[get_ident()] = outer
        if fixturedef.argname == "distinv_inventory":
            self._inventories.append(value)
            request.addfinalizer(self._inventories.pop)
        return value

    def _current_inventories(self) -> list[object]:
        self._set_up_inventory_early()
        return self._inventories

    def _set_up_inventory_early(self) -> None:
        """Serve a fixture that calls the application, as in `test(product, distinv_inventory)`.

        Other tests keep their order, because an earlier fixture may set the inventory's clock.
        """
        request = self._setups.get(get_ident())
        if request is None or request.fixturename == "distinv_inventory":
            return
        if request.scope == "function" and "distinv_inventory" in request.fixturenames:
            request.getfixturevalue("distinv_inventory")
