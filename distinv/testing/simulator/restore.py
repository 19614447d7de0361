"""The last fault of some runs: the whole cluster goes back to a backup while its clients run on.

Invariant: every confirmation given after the restore is in the restored ledger. The checkers see to
that once their history has been rewound. In addition, a watch that resumes from a lost token must
fail, and new clients must be served.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from distinv.testing.simulator.clients import SimClient
from distinv.testing.simulator.drawing import MS

if TYPE_CHECKING:  # the simulation calls this module
    from distinv.testing.simulator.simulation import Simulation

Restore = Callable[[], None]
"""Replaces the data of the stopped cluster by the backup, and starts servers."""


def lose_history(run: Simulation, random: Random, patience_us: int) -> str:
    """Back up, trade, restore, and trade again. Returns what failed; empty when all went well."""
    world, history = run.world, run.world.history

    def trade(clients: list[SimClient]) -> bool:
        for client in clients:
            client.write_and_read()
        return world.run_until(
            world.now + patience_us, lambda: all(client.final_done for client in clients)
        )

    def some(clients: list[SimClient]) -> list[SimClient]:
        return random.sample(clients, random.randint(1, len(clients)))

    if not world.run_until(world.now + patience_us, run.can_back_up):
        return "liveness: the servers never come to rest"
    index, restore = run.back_up(random)
    world.note("world", f"takes a backup of entry {index}")
    for _ in range(random.choice((1, 1, 4))):
        for client in run.clients:
            if random.random() < 0.4:  # its new session exists only in the lost history
                client.crash()
        if not trade(some(run.clients)):
            return "liveness: the clients are not served after the backup"
    for client in some(run.clients):
        client.write_and_read()  # these calls are under way when the servers stop
    world.run_until(world.now + random.randrange(5 * MS), lambda: False)
    for server in run.servers:
        server.crash()
    # An answer that is still in the network was given before the restore.
    in_flight_us = run.plan.latency_us + run.plan.reaction_us + 30 * run.plan.delay_us
    world.run_until(world.now + in_flight_us + 10 * MS, lambda: False)

    world.note("world", f"is restored to entry {index}")
    history.rewind(index)
    restore()
    for client in run.clients:
        client.on_restore()
    newcomer = SimClient(world, len(run.clients))
    world.add(newcomer)
    newcomer.skip_opening()
    # The indexes, seqs and session ids of the lost history may be used again.
    for _ in range(random.choice((0, 2, 6))):
        newcomer.crash()
        if not trade([newcomer]):
            return "liveness: a new client is not served after the restore"
    if not trade(run.clients):
        return "liveness: a call of a client from before the restore never ends"
    for client in run.clients:
        client.crash()
    if not trade(run.clients) or not world.run_until(
        world.now + patience_us, lambda: all(client.idle for client in run.clients)
    ):
        return "liveness: the restarted clients are not served after the restore"
    return next((f"liveness: {each}" for c in (*run.clients, newcomer) for each in c.problems), "")
