"""The simulator's workload includes every command of the reference model, and its rare cases."""

from collections import Counter
from random import Random
from typing import get_args

import pytest

from distinv.config import Limits
from distinv.inventory.protocol import commands
from distinv.testing.reference.model import ReferenceModel, build
from distinv.testing.reference.operations import COMMANDS
from distinv.testing.reference.rows import matching
from distinv.testing.simulator.checks.history import History
from distinv.testing.simulator.cluster.workload import SETUP, Workload
from distinv.testing.virtual_network import EPOCH_US
from distinv.wire.versions import Since

pytestmark = pytest.mark.slow


def test_workload_generates_every_command_of_the_reference_model() -> None:
    history = History(Limits())
    workload = Workload(Random(0), history, any_command=True, archiving=True)
    for command in SETUP:
        history.model.execute(command.operations)
    drawn = []
    for number in range(10_000):
        operations = workload.next().operations
        drawn += operations
        if number % 20 == 0:  # Some forms are drawn only if there are orders, counts and shipments.
            history.model.execute(operations)
    assert {name for name, _ in drawn} == {*COMMANDS, "amend_as_read", "archive", "set_memo"}
    kinds = {type(build([each]).operations[-1]) for each in drawn}
    assert kinds == set(get_args(commands.Operation))


def cases_of(model: ReferenceModel, operations: list) -> set[str]:
    """Execute a command, and return the names of the rare cases that it reaches."""
    result, (name, arguments) = model.execute(operations), operations[0]
    if result.code or len(operations) > 1:
        return {"rollback"} if result.receipt.get("operation") else set()
    receipt = result.receipt
    counts = sum(table == "counts" for table, _ in result.subjects)
    cases = {
        "already counted": receipt["already_counted"],
        "late for an open line": name in ("receive", "adjust") and counts,
        "late correction": name == "reverse" and receipt["already_counted"],
        "overlapping stocktakes": name == "apply_count" and counts > 1,
        "superseded": receipt["superseded"],
        "partial return": name == "reverse" and arguments.get("lines"),
        "partial shipment": name == "fulfill" and result.value["state"] != "fulfilled",
        "ready": model.changes[-1]["kind"] == "backorder_ready",
        "split": "locations" in arguments and len(arguments["lines"]) < len(receipt["levels"]),
    }
    return {case for case, is_reached in cases.items() if is_reached}


def test_short_runs_reach_the_rare_cases_of_orders_and_stocktakes() -> None:
    reached: set[str] = set()
    for seed in (*range(30), 344):  # Only one run in a hundred has overlapping stocktakes.
        history = History(Limits())
        model, workload = history.model, Workload(Random(seed), history, any_command=True)
        model.pass_time(EPOCH_US)
        for command in SETUP:
            model.execute(command.operations)
        for _ in range(100):
            reached |= cases_of(model, [*workload.next().operations])
    assert len(reached) == 10, reached


def test_short_runs_create_shortfalls_and_pay_them_off() -> None:
    creating, paying = set(), set()
    for seed in range(60):
        history = History(Limits())
        model, workload = history.model, Workload(Random(seed), history, any_command=True)
        for command in SETUP:
            model.execute(command.operations)
        for step in range(100):
            model.pass_time(EPOCH_US + step * 20_000)
            model.execute(workload.next().operations)
        for change in model.changes:
            for entry in matching(change["entries"], kind="shortfall"):
                (creating if entry["delta"] > 0 else paying).add(change["kind"])
    assert creating >= {"ship", "fulfill", "reverse", "execute"}
    assert paying >= {"receive", "reverse", "release", "expire", "set_on_hand", "apply_count"}


def test_short_runs_often_succeed_with_returns_and_each_operation_on_incoming_goods() -> None:
    accepted: Counter[object] = Counter()
    for seed in range(120):
        history = History(Limits())
        model, workload = history.model, Workload(Random(seed), history, any_command=True)
        model.pass_time(EPOCH_US)
        for command in SETUP:
            model.execute(command.operations)
        for _ in range(100):
            operations = workload.next().operations
            if model.execute(operations).code:
                continue
            accepted.update(type(operation) for operation in build(operations).operations)
            (name, arguments), *others = operations
            if model.state.effects.record_changes and not others and "against" not in arguments:
                accepted[name] += 1  # For `receive`, this is a delivery that was matched.
    forms = [form for form, since in commands.OPERATION_SINCE.items() if since == Since.INCOMING]
    counts = {each: accepted[each] for each in [*forms, "receive", "reverse"]}
    assert min(counts.values()) >= 24, counts
    assert accepted[commands.TakeBack] >= 120, counts
