"""Restores the cluster from a backup while clients keep running. Some runs end with this fault.

After the restore:

- Every newly acknowledged command must appear in the ledger.
- A watch must fail if it resumes from a discarded change.
- The cluster must serve new clients.
"""

from __future__ import annotations

from random import Random

from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.settings import MS


def lose_history(cluster: SimCluster) -> str:
    """Take a backup, run some commands, restore the backup, and run more commands.

    Return a description of the failure, or "" on success.
    """
    world, history, timeout_us = cluster.world, cluster.world.history, cluster.plan.progress_us
    random = Random(f"restore {world.seed} {cluster.plan.stream}")
    for server in cluster.servers:
        if server not in cluster.quorum:
            server.broken = "its disk is corrupted"
            server.crash()

    def run_commands(clients: list[SimClient]) -> bool:
        for client in clients:
            client.write_and_read()
        return world.run_until(
            world.now + timeout_us, lambda: all(client.final_done for client in clients)
        )

    def some(clients: list[SimClient]) -> list[SimClient]:
        return random.sample(clients, random.randint(1, len(clients)))

    if not world.run_until(world.now + timeout_us, cluster.can_back_up):
        return "liveness: the servers never became idle, so no backup could be taken"
    index, restore = cluster.back_up(random)
    world.note("world", f"takes a backup at entry {index}")
    if cluster.plan.switching:
        cluster.clients[0].switch_finally(random)  # The restore must undo this switch.
    for _ in range(random.choice((1, 1, 4))):
        for client in cluster.clients:
            # The client's new session will exist only in the lost history.
            if random.random() < 0.4:
                client.crash()
        if not run_commands(some(cluster.clients)):
            return "liveness: client commands did not complete after the backup"
    for client in some(cluster.clients):
        client.write_and_read()  # These calls are in flight when the servers stop.
    world.run_until(world.now + random.randrange(5 * MS), lambda: False)
    _stop_servers(cluster)

    world.note("world", f"is restored from the backup taken at entry {index}")
    history.rewind(index)
    restore()
    for client in cluster.clients:
        client.on_restore()
    newcomer = SimClient(world, len(cluster.clients))
    world.add(newcomer)
    newcomer.skip_setup()
    # New sessions may reuse the indexes, seqs and session ids of the lost history.
    for _ in range(random.choice((0, 2, 6))):
        newcomer.crash()
        if not run_commands([newcomer]):
            return "liveness: the commands of a new client did not complete after the restore"
    if not run_commands(cluster.clients):
        return "liveness: after the restore, an existing client is still waiting for a response"
    for client in cluster.clients:
        client.crash()
    if cluster.plan.switching:
        cluster.clients[0].write_and_read()
        cluster.clients[0].switch_finally(random)
    if not run_commands(cluster.clients) or not world.run_until(
        world.now + timeout_us, lambda: all(client.idle for client in cluster.clients)
    ):
        return "liveness: the commands of the restarted clients did not complete after the restore"
    return next(
        (f"liveness: {each}" for c in (*cluster.clients, newcomer) for each in c.problems), ""
    )


def _stop_servers(cluster: SimCluster) -> None:
    """Crash all servers, and wait until their responses have drained from the network.

    The timer of an earlier fault can restart a server meanwhile. The wait then begins again.
    """
    world, plan = cluster.world, cluster.plan
    drain_us = plan.latency_us + plan.reaction_us + 30 * plan.delay_us + 10 * MS
    while True:
        for server in cluster.servers:
            server.crash()
        if not world.run_until(world.now + drain_us, lambda: any(s.alive for s in cluster.servers)):
            return
