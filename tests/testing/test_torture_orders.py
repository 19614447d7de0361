"""The checker replays the orders, returns and stocktakes that a campaign draws."""

from copy import deepcopy
from pathlib import Path
from random import Random

import anyio
import msgspec
import pytest

from distinv.errors import ConfigError
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.torture.checker import check
from distinv.testing.torture.clients.recorder import NamedClient, Recorder
from distinv.testing.torture.clients.workload import Workload, sale_from_cart
from distinv.testing.torture.history import Call, read_history, write_history


async def record() -> list[Call]:
    recorder, random = Recorder(), Random(0)
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        workload = Workload(
            recorder, lambda _: cluster.client(), seed=0, clients=1, callers=1, think_us=0
        )
        await workload.open()
        for step in range(1, 301):
            await anyio.sleep(0.02)  # The clock is virtual. Each cart expires before the next.
            operation, arguments = workload.orders.draw(random) if step % 50 else sale_from_cart()
            arguments["reference"] = workload.next_reference()
            call = await recorder.command(
                NamedClient("till", client), operation, arguments, timeout=9
            )
            workload.orders.learn(call)
        await workload.audit()
    return recorder.calls


@pytest.fixture(scope="module")
def history() -> list[Call]:
    backend, options = jumping_clock("asyncio")
    return anyio.run(record, backend=backend, backend_options=options)


@pytest.mark.slow
def test_history_with_orders_and_late_movements_is_valid(
    history: list[Call], tmp_path: Path
) -> None:
    write_history(tmp_path / "history", history)
    result = check(read_history(tmp_path / "history"))
    assert result.problems == ()
    kinds = {row[-1] for rows in result.evidence.ledger.rows.values() for row in rows}
    assert kinds >= {"fulfill", "reverse", "apply_count", "already_counted", "shortfall"}
    assert len(result.evidence.expiries) == 6


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["execute", "levels"])
def test_checker_detects_a_hidden_shortfall(history: list[Call], operation: str) -> None:
    calls = deepcopy(history)
    short = [call for call in calls if call.operation == operation and "shortfalls" in call.answer]
    del short[0].answer["shortfalls"]
    (problem,) = check(calls).problems
    assert "shortfall" in problem.text


@pytest.mark.slow
def test_checker_detects_a_request_that_was_booked_beyond_the_stock(history: list[Call]) -> None:
    calls = deepcopy(history)
    sale = [call for call in calls if call.operation == "execute"][-1]
    del sale.arguments["operations"][-1]["arguments"]["happened"]
    assert any("rejected with insufficient_stock" in each.text for each in check(calls).problems)


@pytest.mark.slow
def test_checker_detects_a_shortfall_that_is_paid_off_twice(history: list[Call]) -> None:
    calls = deepcopy(history)
    entries = calls[-1].answer["entries"]
    seq, *payment = entries[-1]
    entries.append([seq + 1, *payment])
    (problem,) = check(calls).problems
    assert "no command or expiry explains" in problem.text


@pytest.mark.slow
def test_checker_detects_a_wrong_reservation(history: list[Call]) -> None:
    calls = list(history)
    at = next(at for at, call in enumerate(calls) if "reservations" in call.answer)
    answer = calls[at].answer | {"reservations": [[1, "committed", 999, 0]]}
    calls[at] = msgspec.structs.replace(calls[at], answer=answer)
    (problem,) = check(calls).problems
    assert "should have reported the reservations" in problem.text


def test_history_with_a_reservation_that_can_expire_is_rejected(tmp_path: Path) -> None:
    part = {"operation": "reserve", "arguments": {"lines": {"a": 1}, "commit": False}}
    call = Call("till", 0, 1, "execute", {"operations": [part]}, {"outcome": "accepted"}, 1)
    write_history(tmp_path / "history", [call])
    with pytest.raises(ConfigError, match="must have commit=true"):
        read_history(tmp_path / "history")
