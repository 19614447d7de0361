"""Differential tests of a store against the reference model, with random commands and queries."""

import shutil
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from inspect import signature
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any, get_args

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    precondition,
    rule,
    run_state_machine_as_test,
)
from support.inventory.inventory_kit import Clock
from support.inventory.reference_model_kit import LIMITS, Workload, reworded
from support.sweeps import sweep

from distinv import InventoryStore, calls
from distinv.errors import DistinvError, ReservationClosed
from distinv.inventory.protocol import commands
from distinv.model import Line
from distinv.testing.reference.archiving import ARCHIVE
from distinv.testing.reference.model import (
    OPENING,
    Operation,
    ReferenceModel,
    all_pages,
    build,
    plain,
)
from distinv.testing.reference.operations import COMMANDS, QUERIES, Draw
from distinv.testing.reference.reservations import AMEND_AS_READ, SET_MEMO

MEMORY = Path("/dev/shm")
"""A RAM-backed directory, used if present because the tests sync thousands of commands."""


def test_reference_model_covers_every_builder_and_operation() -> None:
    """A failure means that `distinv/testing/reference/` lacks an entry."""
    assert set(COMMANDS) == set(calls.__all__) - {"Call", "execute"}
    state, draw = ReferenceModel().state, Draw(Random(0))
    drawn = [build([(name, draw.arguments(name, state))]) for name in [*COMMANDS] * 100]
    drawn.append(build([("archive", ARCHIVE.draw(draw, state))]))  # It has no public builder.
    drawn.append(build([("set_memo", SET_MEMO.draw(draw, state))]))
    drawn.append(build([("amend_as_read", AMEND_AS_READ.draw(draw, state))]))
    assert {type(call.operations[-1]) for call in drawn} == set(get_args(commands.Operation))


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_store_accepts_reference_model_examples(name: str) -> None:
    for seed in range(3):
        model = ReferenceModel()
        model.execute(OPENING)
        steps = model.example(name, Draw(Random(seed)))
        with InventoryStore(":memory:") as store:
            for step in ([build(OPENING)], *[[build([step])] for step in steps]):
                store.execute(step)
            assert plain(store.digest()) == model.query("digest")
        assert steps[-1][0] == name


@pytest.mark.slow
def test_store_and_model_agree_on_amendments_of_reservations_as_read() -> None:
    model, draw = ReferenceModel(), Draw(Random(0))
    cart = ("reserve", {"lines": [Line("A", 3), Line("B", 2, "back")], "commit": True})
    codes = set()
    with InventoryStore(":memory:") as store:
        for step in *OPENING, cart:
            model.execute([step])
            store.execute([build([step])])
        for _ in range(60):
            step = ("amend_as_read", AMEND_AS_READ.draw(draw, model.state))
            expected = model.execute([step]).code
            assert result_of(store.execute, [build([step])]).get("code", "") == expected
            codes.add(expected)
        assert plain(store.digest()) == model.query("digest")
    assert codes >= {"", "stale_version"}


def result_of(method: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    """Return the result or the error of a command, in the model's form."""
    try:
        return plain(method(*arguments, **named))
    except DistinvError as error:
        return plain(error)


class StoreAndModel(RuleBasedStateMachine):
    """Runs every step in both a store and the reference model."""

    def __init__(self) -> None:
        super().__init__()
        self.directory = Path(tempfile.mkdtemp(dir=MEMORY if MEMORY.is_dir() else None))
        self.clock = Clock()
        self.store = self.open()
        self.tokens = ["0.0.0"]
        self.sent: dict[str, Sequence[Operation]] = {}

    def open(self) -> InventoryStore:
        path = self.directory / "store"
        return InventoryStore(path, name="till", clock=self.clock, limits=LIMITS)

    def teardown(self) -> None:
        self.store.close()
        shutil.rmtree(self.directory)

    @initialize(random=st.randoms(use_true_random=True))
    def begin(self, random: Random) -> None:
        self.work = Workload(random)
        self.model, self.draw = self.work.model, self.work.draw
        self.send(OPENING, None)

    # --- commands -----------------------------------------------------------------------------

    @rule(count=st.integers(1, 6))
    def commands(self, count: int) -> None:
        for _ in range(count):
            self.send(self.work.operations(1, 1, 1, 2, 3), self.work.key())

    @precondition(lambda shop: shop.sent)
    @rule()
    def retry(self) -> None:
        key = self.draw.one(*self.sent)
        self.send(reworded(self.sent[key]), key)

    @rule(seconds=st.sampled_from([1, 2, 5, 5, 24 * 3600, 4 * 24 * 3600]))
    def time_passes(self, seconds: int) -> None:
        """Advance the clock. Due reservations expire with the next command or query."""
        self.clock.now_us += seconds * 1_000_000

    def send(self, operations: Sequence[Operation], key: str | None) -> None:
        """Send a single operation through its own method, and several through `execute`."""
        self.model.pass_time(self.clock())
        expected = self.model.execute(operations, key)
        name, arguments = operations[0]
        # This method would send a second command, to find out whether its sheet was split.
        would_probe = name == "record_count" and expected.code == "idempotency_key_reused"
        if self.model.has_lost_units(operations, expected):
            with pytest.raises(ReservationClosed, match="already used"):
                self.store.execute([build(operations)], idempotency_key=key)
        elif len(operations) == 1 and not would_probe:
            result = result_of(getattr(self.store, name), **arguments, idempotency_key=key)
            # The method has found a count that may include the goods, and has sent nothing.
            if name in ("receive", "close_incoming") and "seq" not in result:
                result = result_of(self.store.execute, [build(operations)], idempotency_key=key)
            assert result == expected.value
        else:
            parts = [build([each]) for each in operations]
            assert result_of(self.store.execute, parts, idempotency_key=key) == expected.receipt
        self.compare("list_levels")
        self.compare("list_reservations")
        if key is not None:
            self.sent[key] = operations

    # --- queries ------------------------------------------------------------------------------

    def compare(self, name: str, limit: int = 100, /, **arguments: Any) -> None:
        self.model.pass_time(self.clock())
        method = getattr(self.store, name)
        if "after" in signature(method).parameters:
            method = partial(all_pages, method, limit=limit)
        try:
            result = plain(method(**arguments))
        except DistinvError as error:
            result = {"code": error.code}
        assert result == self.model.query(name, **arguments)

    @rule(limit=st.integers(1, 9))
    def queries(self, limit: int) -> None:
        for name in QUERIES:
            self.compare(name, limit, **self.draw.arguments(name, self.model.state))

    @rule(reopen=st.booleans(), since=st.integers(0, 9))
    def inspect(self, reopen: bool, since: int) -> None:
        if reopen:
            before = self.store.state_digest()
            self.store.close()
            self.store = self.open()
            assert self.store.state_digest() == before
        for name in ("list_items", "list_levels", "list_reservations", "list_low_stock", "digest"):
            self.compare(name)
        for count in self.model.state.counts:
            self.compare("get_count", count=count)
        assert self.store.machine.problems() == []
        self.watch(since)

    def watch(self, since: int) -> None:
        """Resume a watch from a recent token, and compare its changes with the model's."""
        known = max(0, len(self.tokens) - 1 - since)
        expected = self.model.changes[known:]
        changes = [*islice(self.store.watch(after=self.tokens[known]), len(expected))]
        assert plain(changes) == expected
        self.tokens[known + 1 :] = [change.token for change in changes]


@pytest.mark.slow
@pytest.mark.parametrize("examples", sweep([15, 60], default=1))
def test_store_matches_reference_model(examples: int) -> None:
    chosen = settings(max_examples=examples, stateful_step_count=40, report_multiple_bugs=False)
    run_state_machine_as_test(StoreAndModel, settings=chosen)
