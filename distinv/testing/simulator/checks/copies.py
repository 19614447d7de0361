"""Checks invariants 1 and 2 of `server/peers/copies.py`. The schedule `copy-lost` checks 3."""

from distinv.server.engine import Engine
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.wire.messages import CopyRecords


class CopyChecks:
    """Compares the records that servers save with the facts about each server id."""

    def __init__(self) -> None:
        self._ids: dict[str, int] = {}
        """The latest id of each machine."""
        self._stored: dict[int, int] = {}
        self._released: set[int] = set()
        """The ids that have voted, were given up, or were removed by the operator."""

    def release(self, server: int) -> None:
        self._released.add(server)

    def observe(self, name: str, engine: Engine) -> None:
        """Note a server's state before its turn sends anything."""
        node = engine.node
        if self._ids.get(name, node.self_id) != node.self_id:
            self.release(self._ids[name])
        self._ids[name] = node.self_id
        self._released.update(node.voters)
        stored = self._stored.get(node.self_id, 0)
        self._stored[node.self_id] = max(stored, node.durability.durable_index)

    def check(self, name: str, before: CopyRecords, after: CopyRecords) -> None:
        """Check the records that replace `before` on a server's disk. Raises SafetyViolation."""
        if after is before:
            return
        known = list(after.records)
        if before.cluster_id == after.cluster_id or not after.records:
            known += before.records
        watched = {record.node for record in after.records if record.is_watched}
        for record in known:
            if record.node not in watched and record.node not in self._released:
                raise SafetyViolation(f"{name} has forgotten the copy {record.name}")
            if record.index > self._stored.get(record.node, 0):
                raise SafetyViolation(f"{name} credits {record.name} with entries that it lacks")
