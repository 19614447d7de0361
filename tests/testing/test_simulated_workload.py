"""The simulator's workload includes every command of the reference model."""

from random import Random

from distinv.config import Limits
from distinv.testing.reference.operations import COMMANDS
from distinv.testing.simulator.checkers import History
from distinv.testing.simulator.workload import Workload


def test_workload_generates_every_command_of_the_reference_model() -> None:
    workload = Workload(Random(0), History(Limits()), any_command=True)
    assert {name for _ in range(5_000) for name, _ in workload.next().operations} == set(COMMANDS)
