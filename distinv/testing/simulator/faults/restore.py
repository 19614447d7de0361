"""Restores the cluster from a backup while clients keep running. Some runs end with this fault.

After the restore:

- Every newly acknowledged command must appear in the ledger.
- A watch must fail if it resumes from a discarded change.
- The cluster must serve new clients.
"""

from collections.abc import Callable
from random import Random

from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.settings import MS

_GATE_CLOSED_MAX_US = 20_000 * MS
"""A restored cluster counts a silent server as stopped after 15 seconds."""


class _Stuck(Exception):
    """The cluster has made no progress. The message describes what did not happen."""


def lose_history(cluster: SimCluster) -> str:
    """Take a backup, run some commands, restore the backup, and run more commands.

    Return a description of the failure, or "" on success.
    """
    world = cluster.world
    random = Random(f"restore {world.seed} {cluster.plan.stream}")
    for server in cluster.servers:
        if server not in cluster.quorum:
            server.broken = "its disk is corrupted"
            server.crash()
    try:
        _wait(
            cluster,
            cluster.can_back_up,
            "the servers never became idle, so no backup could be taken",
        )
        index, restore = cluster.back_up(random)
        world.note("world", f"takes a backup at entry {index}")
        _make_history_to_lose(cluster, random)
        _stop_servers(cluster)

        world.note("world", f"is restored from the backup taken at entry {index}")
        world.history.rewind(index)
        restore()
        for client in cluster.clients:
            client.on_restore()
        call_us = cluster.plan.timeout_factor * world.timing.client_deadline_us
        if cluster.plan.shared_log and cluster.plan.check_us > call_us // 2:
            _wait_for_snapshot_check(cluster)
        newcomer = _serve_new_client(cluster, random)
        _serve_old_clients(cluster, random)
    except _Stuck as stuck:
        return f"liveness: {stuck}"
    for client in [*cluster.clients, newcomer]:
        if client.problems:
            return f"liveness: {client.problems[0]}"
    return ""


def _make_history_to_lose(cluster: SimCluster, random: Random) -> None:
    """Let the clients work after the backup, and leave some of their calls in flight."""
    if cluster.plan.switching:
        cluster.clients[0].switch_finally(random)  # The restore must undo this switch.
    for _ in range(random.choice((1, 1, 4))):
        for client in cluster.clients:
            # The client's new session will exist only in the lost history.
            if random.random() < 0.4:
                client.crash()
        clients = _some_clients(cluster, random)
        _run_commands(cluster, clients, "client commands did not complete after the backup")
    for client in _some_clients(cluster, random):
        client.write_and_read()  # These calls are in flight when the servers stop.
    cluster.world.run_until(cluster.world.now + random.randrange(5 * MS), lambda: False)


def _wait_for_snapshot_check(cluster: SimCluster) -> None:
    """Wait until a relay serves, and excuse the calls in flight if they time out meanwhile.

    All relays restart with empty disks, so none can serve during the injected delay of its check.
    """
    world = cluster.world
    clients = [client for client in cluster.clients if client.alive]
    for client in clients:
        client.expects_outage = True
    until = world.now + cluster.plan.recovery_us
    if not world.run_until(until, lambda: any(server.leads for server in cluster.quorum)):
        raise _Stuck("no server became ready after the restore")
    failure = "a call that was in flight during the restore did not end"
    _wait(cluster, lambda: not any(client.has_final_calls for client in clients), failure)
    for client in clients:
        client.expects_outage = False


def _serve_new_client(cluster: SimCluster, random: Random) -> SimClient:
    """Add a client that never saw the lost history, and let it work in a few sessions.

    These sessions may reuse the indexes, seqs and session ids of the lost history.
    """
    newcomer = SimClient(cluster.world, len(cluster.clients))
    cluster.world.add(newcomer)
    newcomer.skip_setup()
    failure = "the commands of a new client did not complete after the restore"
    for _ in range(random.choice((0, 2, 6))):
        newcomer.crash()
        _run_commands(cluster, [newcomer], failure)
    return newcomer


def _serve_old_clients(cluster: SimCluster, random: Random) -> None:
    """Require that the calls of the earlier clients end, and that they work after a restart."""
    clients = cluster.clients
    failure = "after the restore, an existing client is still waiting for a response"
    _run_commands(cluster, clients, failure)
    _wait_for_restore_gates(cluster)
    for client in clients:
        client.crash()
    if cluster.plan.switching:
        clients[0].write_and_read()
        clients[0].switch_finally(random)
    failure = "the commands of the restarted clients did not complete after the restore"
    _run_commands(cluster, clients, failure)
    _wait(cluster, lambda: all(client.idle for client in clients), failure)


def _wait_for_restore_gates(cluster: SimCluster) -> None:
    """Wait out a late beacon of the stopped cluster, which rightly postpones the first command."""

    def hears_old_cluster() -> bool:
        engines = [server.engine for server in cluster.servers if server.alive]
        return any(engine and engine.client_handler.restore_gate.others for engine in engines)

    if hears_old_cluster():
        world = cluster.world
        world.run_until(world.now + _GATE_CLOSED_MAX_US, lambda: not hears_old_cluster())


def _some_clients(cluster: SimCluster, random: Random) -> list[SimClient]:
    """Draw at least one of the clients."""
    return random.sample(cluster.clients, random.randint(1, len(cluster.clients)))


def _run_commands(cluster: SimCluster, clients: list[SimClient], failure: str) -> None:
    """Let each client write and read, and wait until all of these calls have ended."""
    for client in clients:
        client.write_and_read()
    _wait(cluster, lambda: all(client.final_done for client in clients), failure)


def _wait(cluster: SimCluster, condition: Callable[[], bool], failure: str) -> None:
    """Run the world until a condition holds, or raise `_Stuck(failure)` if that takes too long."""
    world = cluster.world
    if not world.run_until(world.now + cluster.plan.progress_us, condition):
        raise _Stuck(failure)


def _stop_servers(cluster: SimCluster) -> None:
    """Crash all servers, and wait until their responses have drained from the network.

    The timer of an earlier fault can restart a server meanwhile. The wait then begins again.
    """
    world = cluster.world
    plan = cluster.plan
    drain_us = plan.latency_us + plan.reaction_us + 30 * plan.delay_us + 10 * MS

    def has_restarted() -> bool:
        return any(server.alive for server in cluster.servers)

    while True:
        for server in cluster.servers:
            server.crash()
        if not world.run_until(world.now + drain_us, has_restarted):
            return
