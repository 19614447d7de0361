"""Restarts, rollbacks, archiving and `restore --until` in random histories of all operations."""

import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve
from support.inventory.archiving import last_command
from support.inventory.inventory_kit import DAY_US, Log, outcome
from support.random_commands import OPENING, RandomCommands
from support.sweeps import sweep

from distinv import calls
from distinv.config import Limits
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.outcomes import Accepted
from distinv.runtime.maintenance.rewind import rewind
from distinv.wire.batch import ClusterSettings

pytestmark = pytest.mark.slow

TABLES = (
    "items levels thresholds reservations counts last_counts reversals partial_reversals "
    "distinv_shortfalls"
)
TINY_CACHE = Limits(levels_cached=2, ledger_block_rows=3)


def tables_of(machine: StateMachine) -> dict[str, list[Any]]:
    assert machine.problems() == []
    read = machine._database.execute
    return {table: sorted(read(f"SELECT * FROM {table}")) for table in TABLES.split()}


class History:
    """A log that starts under protocol 2, so that older rows take part as well."""

    def __init__(self, seed: int, machine: StateMachine) -> None:
        self.commands, self.log, self.number = RandomCommands(seed, protocol=2), Log(machine), 0
        self.log.append(ClusterSettings(2, ()))
        self.session = self.log.open()
        self.send(OPENING)
        for protocol in (3, 4, 8):
            for _ in range(50):
                self.step()
            self.log.append(ClusterSettings(protocol, ()))
            self.commands.protocol = protocol

    def send(self, call: calls.Call[Any]) -> bytes:
        self.number += 1
        applied = self.log.send(self.session, self.number, call, self.number - 1)
        if isinstance(result := outcome(applied), Accepted):
            self.commands.saw(result)
        return applied.result

    def step(self) -> bytes:
        self.log.now_us += 100_000_000
        return self.send(self.commands.draw(self.log.machine.seq, self.log.now_us))


@pytest.mark.parametrize("seed", sweep(range(12), default=1))
def test_restarting_server_stays_equal_to_one_that_keeps_running(seed: int, tmp_path: Path) -> None:
    path = str(tmp_path / "store")
    with closing(StateMachine()) as steady:
        history, restarting = History(seed, steady), StateMachine(path, TINY_CACHE)
        for step in range(300):
            result = history.step()
            assert history.log.replay(restarting)[-1].result == result
            if step % 7 == 0:
                restarting.close()
                restarting = StateMachine(path, TINY_CACHE)
        with closing(restarting):
            assert restarting.state_digest() == steady.state_digest()
            assert tables_of(restarting) == tables_of(steady)


@pytest.mark.parametrize("seed", sweep(range(12), default=1))
def test_rolled_back_command_leaves_no_trace(seed: int) -> None:
    last = calls.ship({"unknown": 1})
    with closing(StateMachine()) as plain, closing(StateMachine()) as disturbed:
        one, other = History(seed, plain), History(seed, disturbed)
        for _ in range(200):
            doomed = [one.commands.draw(plain.seq, one.log.now_us) for _ in range(2)]
            other.commands.random.setstate(one.commands.random.getstate())
            one.send(last)
            other.send(calls.execute([*[evolve(c, idempotency_key=None) for c in doomed], last]))
            assert one.step() == other.step()
        assert tables_of(plain) == tables_of(disturbed)
        signals = "SELECT * FROM expiries"
        assert list(plain._database.execute(signals)) == list(disturbed._database.execute(signals))


@pytest.mark.parametrize("seed", sweep(range(12), default=1))
def test_restore_until_gives_the_earlier_state_of_an_archived_store(
    seed: int, tmp_path: Path
) -> None:
    store, earlier = tmp_path / "store", {}
    with closing(StateMachine(str(store))) as machine:
        history = History(seed, machine)
        for _ in range(150):
            history.step()
        record = last_command(machine, machine.seq - 5)
        assert record is not None
        history.log.now_us += 7 * DAY_US
        history.log.append()
        history.session, history.number = history.log.open(nonce=2), 0
        history.send(evolve(OPENING, operations=(Archive(record.seq, fingerprint(record), 0),)))
        assert machine.horizon.seq == record.seq
        for step in range(120):
            history.step()
            if step % 40 == 10:
                earlier[machine.seq + 1] = tables_of(machine)
                history.send(calls.put_item("marker"))
    for seq, expected in earlier.items():
        rewind(copy := Path(shutil.copy(store, tmp_path / f"copy-{seq}")), seq)
        with closing(StateMachine(str(copy))) as machine:
            assert tables_of(machine) == expected
