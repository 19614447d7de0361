"""A simulated server's snapshot storage, with read errors and checks on the stores it gives up."""

from collections.abc import Callable
from random import Random

from distinv.entry import SnapshotHead
from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.snapshot import Snapshot
from distinv.runtime.snapshots import MemorySnapshots
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.world import World

MISREADS_MAX = 2
"""Number of consecutive checks that a transient read error can fail."""


class SimSnapshots(MemorySnapshots):
    """The real storage in memory. It fails the run if its server gives up an intact store."""

    def __init__(
        self,
        world: World,
        who: str,
        open_copy: Callable[[bytes, SnapshotHead], StateMachine],
        is_spoiled: Callable[[], bool],
    ) -> None:
        """`is_spoiled` returns whether a fault has damaged the server's store."""
        super().__init__(world.config.limits, open_copy)
        self._world = world
        self._who = who
        self._is_spoiled = is_spoiled
        self._random = Random(f"snapshots of {who} {world.seed} {world.plan.stream}")
        self._misreads = 0
        self.passed = 0
        """Number of received snapshots that have passed their check."""
        self.own_checks = 0
        """Number of copies of its own store that the server has checked."""

    def maker(self, machine: StateMachine, *, verify: bool = False) -> Callable[[], Snapshot]:
        def make() -> Snapshot:
            self.own_checks += verify
            if problem is not None:
                raise problem
            return write()

        # The storage in memory checks at once, but a real check fails in the background job.
        problem = None
        try:
            write = super().maker(machine, verify=verify and self._is_spoiled())
        except StoreDamaged as damage:
            problem = damage
        return make

    def verify(self, head: SnapshotHead) -> None:
        if self._misreads < MISREADS_MAX and self._random.random() < self._world.plan.misread:
            self._misreads += 1
            kind = self._random.choice((StoreDamaged, StorageError))
            raise kind("the received snapshot cannot be read")
        self._misreads = 0
        super().verify(head)
        self.passed += 1

    def wipe(self) -> None:
        """Forget everything, because the disk has been replaced."""
        self.discard()
        self._is_outvoted = False
        self._installed = None

    def mark_outvoted(self) -> None:
        self._check_spoiled("marked an intact store as outvoted")
        super().mark_outvoted()

    def set_aside(self) -> None:
        self._check_spoiled("set an intact store aside")
        super().set_aside()

    def keep_contradicted(self) -> None:
        # No simulated fault loses committed entries while a server still has them.
        self._check_spoiled("found that a snapshot contradicts its intact store")
        self.set_aside()

    def _check_spoiled(self, action: str) -> None:
        if not self._is_spoiled():
            raise SafetyViolation(f"{self._who} {action}")
