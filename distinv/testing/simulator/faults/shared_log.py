"""The faults of a simulated log service.

Some runs end with data loss:

- In every fourth run, the service loses records. All servers must notice the loss and stop.
- In some other runs, the service is restored from a backup and all servers lose their disks. Only
  the clients can then notice that records are missing.
"""

from random import Random

from distinv.sharedlog.events import SignOff
from distinv.testing.simulator.cluster.cluster import LEADER
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import MS
from distinv.testing.simulator.cluster.shared_log import LOG_HOST, LOG_NAME, LogCluster, RelayServer
from distinv.testing.simulator.faults import kinds


def disturb_log(cluster: LogCluster, fault: kinds.Fault) -> None:
    """Extend a fault that has just been injected to the log service."""
    world = cluster.world
    match fault:
        case kinds.HandOver():
            cluster.service.fail_over(cluster.random.randrange(50 * MS))
        case kinds.Eclipse():
            cluster.service.fail_over(2 * fault.dark_us)
        case kinds.Jump() if fault.target == LEADER:
            cluster.service.skew_us += fault.by_us
        case kinds.Cut():
            for server in [each for name in fault.side for each in cluster.relays(name)]:
                world.block(server.host, LOG_HOST, world.now + fault.for_us)
        case kinds.Bridge():
            for server in cluster.relays():
                if server.name != fault.hub:
                    world.block(server.host, LOG_HOST, world.now + fault.for_us)
        case kinds.Clog():
            for server in cluster.relays(fault.source):
                server.clogged_until = world.now + 3 * fault.for_us
        case kinds.ChangeVote():
            for server in cluster.relays(fault.target):
                world.note(server.name, "is asked to stop")
                server.on_log_event(SignOff())
                world.after(20 * MS, _restart, cluster, server)


def lose_records(cluster: LogCluster) -> str:
    """Make the shared log lose its latest records, and check that all servers stop.

    One server is down the whole time and never sees those records. It must learn of the loss
    from its peers.
    """
    world, service = cluster.world, cluster.service
    witness, random = cluster.relays(cluster.quorum[0].name)[0], Random(f"forgetting {world.seed}")
    for client in cluster.clients:
        client.crash()
    for server in cluster.servers:
        if server not in cluster.quorum:
            server.broken = "no longer needed"
        if server.broken or server in cluster.quorum[1:2]:
            server.crash()
    earlier, timeout_us = service.logs[LOG_NAME].copy(), cluster.plan.progress_us
    _restart(cluster, witness)
    if not _write_once_more(cluster, witness, timeout_us):
        return f"liveness: {witness.name} did not apply any new command after it restarted"
    world.note(LOG_HOST, f"is rolled back to record {earlier.last_index}; later records are lost")
    service.fail_over(random.randrange(200 * MS))
    service.logs[LOG_NAME], service.has_forgotten, world.history.has_forked = earlier, True, True
    if random.random() < 0.5:
        _restart(cluster, witness)
    witness.pause(world.now + random.randrange(500 * MS))
    for server in cluster.quorum:
        cluster.start(server)

    def running() -> list[str]:
        return [server.name for server in cluster.quorum if server.alive]

    if not world.run_until(world.now + timeout_us, lambda: not running()):
        return f"safety: the shared log lost records, but the servers {running()} did not stop"
    return ""


def _write_once_more(cluster: LogCluster, witness: RelayServer, timeout_us: int) -> bool:
    """Write one more command, so that the upcoming rollback of the log discards a command.

    Otherwise the rollback might discard only an empty record, a loss that servers do not always
    notice.
    """
    world, client = cluster.world, cluster.clients[0]
    client.final_done = False
    client.wind_up()
    done = world.run_until(
        world.now + timeout_us,
        lambda: client.final_done and witness.leads and witness not in cluster.behind(),
    )
    client.crash()
    return done and not client.problems


def _restart(cluster: LogCluster, server: SimServer) -> None:
    if server.alive:
        server.crash()
        cluster.start_or_replace(server)
