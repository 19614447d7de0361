"""Scripted scenarios in which data could be lost, most of them involving voter changes.

`distinv simulate --schedule NAME` runs a scenario in an environment generated from a seed (see
`scenario.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from distinv.testing.simulator.fault_generator import MS
from distinv.testing.simulator.scenario import Heal, Scenario, Schedule, Script
from distinv.testing.simulator.world import FOREVER_US
from distinv.testing.virtual_network import EPOCH_US

if TYPE_CHECKING:
    from distinv.testing.simulator.servers import SimServer

DAY_US = 24 * 3_600 * 1_000 * MS
TEN_YEARS_US = 10 * 365 * DAY_US
CLOCK_ERROR_MAX_US = 120_000 * MS
"""Upper bound on the error of a clock that the scenario has not changed."""

SCHEDULES: dict[str, Schedule] = {}


def _schedule(
    name: str, *, servers: int, late: tuple[int, ...] = ()
) -> Callable[[Callable[[Scenario], Script]], Callable[[Scenario], Script]]:
    def keep(script: Callable[[Scenario], Script]) -> Callable[[Scenario], Script]:
        SCHEDULES[name] = Schedule(name, script, servers, late)
        return script

    return keep


@_schedule("unsynced-change", servers=3, late=(1, 2))
def unsynced_change(scenario: Scenario) -> Script:
    """A sole leader loses power with its 1 → 3 change unsynced.

    The new servers have the change on disk, but the leader does not. According to their logs they
    are two of three voters, but they have no votes in the previous set. The only voter of that set
    knows nothing of the change when it restarts, and commits on its own.
    """
    alone, *newcomers = scenario.servers
    yield scenario.until("the sole voter leads", lambda: alone.leads)
    for server in newcomers:
        scenario.run.start(server)
    yield scenario.until("the leader has appended the change", lambda: scenario.is_changing(alone))
    alone.disk.stall(FOREVER_US)
    change = scenario.node(alone).voters_index
    ballot = scenario.node(alone).log.ballot_at(change)
    scenario.assume(len(scenario.voter_ids(alone)) == 3, "the change goes from one voter to three")
    knowing = scenario.random.choice((newcomers, newcomers, newcomers[:1]))
    for server in newcomers:
        if server not in knowing:
            scenario.silence(alone, server)
    names = " and ".join(server.name for server in knowing)
    yield scenario.until(
        f"the change is durable on {names}",
        lambda: all(scenario.holds_durably(each, change, ballot) for each in knowing),
    )
    alone.crash(0)
    scenario.assume(alone.disk.last_index < change, "the change is not durable on the leader")
    scenario.join()
    yield scenario.sleep(scenario.random.randrange(300 * MS, 1_500 * MS))
    scenario.partition([alone])
    alone.disk.stalled_until = 0
    scenario.run.start(alone)
    yield scenario.until("the sole voter leads again", lambda: alone.leads)
    yield scenario.sleep(scenario.random.randrange(500 * MS))
    scenario.join()
    yield Heal(tuple(scenario.servers))
    yield scenario.until(
        "all servers agree on three voters", lambda: scenario.agrees(scenario.servers, 3)
    )


@_schedule("swap-and-election", servers=4)
def swap_and_election(scenario: Scenario) -> Script:
    """The replacement of a voter races with a leader election.

    The leader L appends a change from {L, A, B} to {L, A, N}, and is partitioned before the change
    commits. L is partitioned either alone, or together with N (a majority of the new set), or after
    A has stored the change. The others elect a leader, which may or may not know about the change.
    """
    yield scenario.wait_for_leader()
    leader = scenario.leader
    assert leader is not None
    yield scenario.until("there are three voters", lambda: len(scenario.voters(leader)) == 3)
    (newcomer,) = [each for each in scenario.servers if each not in scenario.voters(leader)]
    yield scenario.until(
        "the learner has caught up",
        lambda: leader.leads and scenario.streams(leader, newcomer),
    )
    kept, goes = scenario.random.sample([v for v in scenario.voters(leader) if v is not leader], 2)
    wanted = tuple(sorted([leader.node_id, kept.node_id, newcomer.node_id]))
    leader.change_vote(goes.node_id, votes=False)
    yield scenario.until("the swap is appended", lambda: scenario.is_changing(leader))
    scenario.assume(
        scenario.voter_ids(leader) == wanted, f"{newcomer.name} replaces {goes.name} as a voter"
    )
    index = scenario.node(leader).voters_index
    ballot = scenario.node(leader).log.ballot_at(index)
    how = scenario.random.choice(("alone", "with the newcomer", "known to another"))
    if how == "known to another":
        scenario.silence(leader, goes)
        scenario.silence(leader, newcomer)
        yield scenario.until(
            f"{kept.name} has stored the swap", lambda: scenario.holds_durably(kept, index, ballot)
        )
    scenario.partition([leader, newcomer] if how == "with the newcomer" else [leader])
    yield scenario.until(
        "another server leads in a later term",
        lambda: any(each.leads and scenario.node(each).promised > ballot for each in (kept, goes)),
    )
    yield scenario.sleep(scenario.random.randrange(1_000 * MS))
    scenario.join()
    yield Heal(tuple(scenario.servers))
    yield scenario.until(
        "all servers agree on three voters", lambda: scenario.agrees(scenario.servers, 3)
    )


@_schedule("leavers-switched-off", servers=5)
def leavers_switched_off(scenario: Scenario) -> Script:
    """After a 5 → 3 change, the removed servers are switched off and the leader crashes.

    One of the three remaining voters has never seen the change. It must still be able to make
    progress with the other survivor, because that is what confirming the removal promised.
    """
    yield scenario.wait_for_leader()
    leader = scenario.leader
    assert leader is not None
    scenario.assume(len(scenario.voters(leader)) == 5, "there are five voters")
    leaver = scenario.random.choice([each for each in scenario.servers if each is not leader])
    yield scenario.until("the leaving server is running", lambda: leaver.engine)
    leaver.leave()
    yield scenario.until(
        "the change is appended",
        lambda: any(each.leads and scenario.is_changing(each) for each in scenario.servers),
    )
    leader = scenario.leader
    assert leader is not None
    change = scenario.node(leader).voters_index
    staying = [each for each in scenario.voters(leader) if each is not leader]
    scenario.assume(len(staying) == 2, "the new set has three voters, including the leader")
    scenario.assume(leaver not in staying, "the leaving server is not in the new set")
    unaware = scenario.random.choice(staying)
    scenario.silence(leader, unaware)
    yield scenario.until(f"{leaver.name} has left", lambda: leaver.left)
    scenario.assume(
        scenario.node(unaware).voters_index < change, f"{unaware.name} has not seen the change"
    )
    for server in scenario.servers:
        if server not in staying:
            server.crash(0)
    yield Heal(tuple(staying))
    yield scenario.until("both servers agree on three voters", lambda: scenario.agrees(staying, 3))


@_schedule("removed-while-one-is-down", servers=5)
def removed_while_one_is_down(scenario: Scenario) -> Script:
    """One of five servers is down, a second is removed, and a third crashes.

    Three voters remain after the removal. If the server that is down were among them, the crash
    would cost the cluster its quorum, even though three servers are still running.
    """
    yield scenario.wait_for_leader()
    leader = scenario.leader
    assert leader is not None
    scenario.assume(len(scenario.voters(leader)) == 5, "there are five voters")
    others = [each for each in scenario.servers if each is not leader]
    # Crash the server with the lowest id, because a tie would let it keep its vote.
    down = min(others, key=lambda each: each.node_id)
    removed = scenario.random.choice([each for each in others if each is not down])
    yield scenario.until(
        "all servers agree on five voters", lambda: scenario.agrees(scenario.servers, 5)
    )
    down.crash()
    yield scenario.sleep(2 * scenario.world.timing.quorum_us)
    running = [each for each in scenario.servers if each is not down]

    def three_vote() -> bool:
        leader = scenario.leader
        return (
            leader is not None
            and len(scenario.voter_ids(leader)) == 3
            and scenario.agrees(running, 3)
        )

    while not three_vote():
        yield scenario.wait_for_leader()
        if scenario.leader not in (None, removed):
            scenario.leader.change_vote(removed.node_id, votes=False)
        yield scenario.sleep(scenario.world.timing.order_us, unless=three_vote)
    leader = scenario.leader
    assert leader is not None
    dies = scenario.random.choice([each for each in scenario.voters(leader) if each in running])
    dies.crash()
    yield Heal(tuple([each for each in running if each is not dies]))


@_schedule("promoted-unaware", servers=5, late=(3, 4))
def promoted_unaware(scenario: Scenario) -> Script:
    """The leader crashes before a promoted server has learned of its promotion.

    A majority of both sets commits a 3 → 5 change, which one old voter and the second new voter
    never see. The leader and the first new voter then crash. The second new voter is now needed for
    a quorum, so it must respond to candidates even though it considers itself a learner.
    """
    newcomers = scenario.servers[3:]
    yield scenario.wait_for_leader()
    for server in newcomers:
        scenario.run.start(server)
    yield scenario.until(
        "the change is appended",
        lambda: any(each.leads and scenario.is_changing(each) for each in scenario.servers),
    )
    leader = scenario.leader
    assert leader is not None
    change = scenario.node(leader).voters_index
    scenario.assume(len(scenario.voters(leader)) == 5, "the new set has five voters")
    others = [each for each in scenario.servers if each not in (leader, *newcomers)]
    unaware, aware = scenario.random.choice(others), scenario.random.sample(newcomers, 2)
    promoted = aware.pop()
    for server in (unaware, promoted):
        scenario.silence(leader, server)
    yield scenario.until(
        "the change is committed", lambda: leader.leads and scenario.node(leader).commit >= change
    )
    for server in (unaware, promoted):
        scenario.assume(
            scenario.node(server).voters_index < change, f"{server.name} has not seen the change"
        )
    for server in (leader, *aware):
        server.crash(0)
    rest = [*others, promoted]
    yield Heal(tuple(rest))
    yield scenario.until("the survivors agree on five voters", lambda: scenario.agrees(rest, 5))


@_schedule("promise-and-restart", servers=3)
def promise_and_restart(scenario: Scenario) -> Script:
    """A server promises to a new leader, restarts, and then hears only the old leader.

    The old leader was paused, and resumes as if nothing had happened. The new leader has the
    promise that it needs, but is muted for a moment. If the restarted server helped the old leader
    to commit anything, the two leaders would commit conflicting entries.
    """
    yield scenario.wait_for_leader()
    old = scenario.leader
    assert old is not None
    others = [each for each in scenario.servers if each is not old]
    yield scenario.until(
        "all servers follow the leader", lambda: all(each.applied > 2 for each in others)
    )
    scenario.assume(old.leads, "the old leader still leads")
    ballot = scenario.node(old).promised
    old.pause(FOREVER_US)
    scenario.log(f"{old.name} is paused")

    def promisers() -> list[SimServer]:
        return [
            each
            for each in others
            if scenario.durable_promise(each) > ballot
            and scenario.durable_promise(each).node not in (each.node_id, old.node_id, 0)
        ]

    yield scenario.until("one follower has made a durable promise to the other", promisers)
    (promiser,) = promisers()
    (new,) = [each for each in others if each is not promiser]
    promiser.crash(0)
    for server in (old, promiser):
        scenario.silence(new, server)
    promiser.engine_started = False
    scenario.run.start(promiser)
    yield scenario.until("the follower has restarted", lambda: promiser.engine_started)
    old.resume()
    yield scenario.sleep(scenario.random.randrange(50 * MS, 400 * MS))
    scenario.join()
    yield Heal(tuple(scenario.servers))


@_schedule("copied-directory", servers=3)
def copied_directory(scenario: Scenario) -> Script:
    """A running server's directory is copied, and a second process starts from the copy.

    The copy has the same id but an outdated log, so it would break the original's promises and
    acknowledgements. On every start, its identity check must find the original and stop the copy
    before it sends anything under that id. The original keeps running and raises an alarm.
    """
    yield scenario.wait_for_leader()
    original, copy = yield from scenario.copy_one()
    copied = copy.disk.last_index
    scenario.disable_loss(original, copy)
    if scenario.random.random() < 0.5:
        yield from scenario.make_lead(scenario.random.choice(scenario.servers))
    yield scenario.until("the original has applied more entries", lambda: original.applied > copied)
    for _ in range(scenario.random.randrange(1, 4)):
        scenario.run.start(copy)
        yield scenario.until(
            "the copy has finished its identity check",
            lambda: copy.engine_started or not copy.alive,
        )
        scenario.check(not copy.engine_started, "the copy has not joined the cluster")
        scenario.check(copy.displaced, "the copy has stopped because of the original")
        yield scenario.eventually("the original has raised an alarm", lambda: original.alarms)
        scenario.check(
            original.engine and original.displaced is None, "the original is still running"
        )
        yield scenario.sleep(scenario.random.randrange(500 * MS))
    yield Heal(tuple(scenario.servers))


@_schedule("moved-directory", servers=3)
def moved_directory(scenario: Scenario) -> Script:
    """A server's directory is moved to another machine, and the old machine is started later.

    The move is legitimate, and the server continues on the new machine. The old machine now has an
    outdated directory, and must not rejoin the cluster.
    """
    yield scenario.wait_for_leader()
    moved = scenario.random.choice(scenario.servers)
    yield scenario.until("the server has applied entries", lambda: moved.applied > 2)
    moved.crash()
    new = scenario.run.copy_of(moved)
    scenario.disable_loss(moved, new)
    scenario.run.start(new)
    yield scenario.eventually("the new machine has joined the cluster", lambda: new.engine_started)
    moved.engine_started, moved_to = False, moved.disk.last_index
    yield scenario.until("the new machine has applied more entries", lambda: new.applied > moved_to)
    scenario.run.start(moved)
    yield scenario.eventually(
        "the old machine has finished its identity check",
        lambda: moved.engine_started or not moved.alive,
    )
    scenario.check(
        moved.displaced and not moved.engine_started,
        "the old machine stopped without joining the cluster",
    )
    scenario.check(new.engine and new.displaced is None, "the new machine is still running")
    yield Heal(tuple([each for each in scenario.servers if each is not moved]))
    scenario.check(new.engine and new.displaced is None, "the new machine is running at the end")


@_schedule("clock-ten-years-ahead", servers=3)
def clock_ten_years_ahead(scenario: Scenario) -> Script:
    """A server whose clock is ten years ahead becomes the leader.

    All expiry is based on the timestamps that leaders write to the log, and log time never goes
    backwards. The server must therefore not write its own time, and must transfer leadership to a
    server whose clock agrees with the others. No session or idempotency key may expire.
    """
    wrong = scenario.random.choice(scenario.servers)
    wrong.skew_us += TEN_YEARS_US
    scenario.log(f"the clock of {wrong.name} is ten years ahead")
    yield scenario.wait_for_leader()
    yield scenario.until(
        "every client has a session", lambda: all(each.session_id for each in scenario.clients)
    )
    sessions = [each.session_id for each in scenario.clients]
    yield from scenario.make_lead(wrong)
    ballot = scenario.node(wrong).promised
    others = [each for each in scenario.servers if each is not wrong]
    yield scenario.eventually(
        "another server leads in a later term",
        lambda: any(each.leads and scenario.node(each).promised > ballot for each in others),
    )
    for client in scenario.clients:  # Make the clients resend their commands with idempotency keys.
        client.crash()
        scenario.run.start_client(client)
    yield scenario.sleep(scenario.random.randrange(1_000 * MS))
    yield Heal(tuple(scenario.servers))
    latest = EPOCH_US + scenario.world.now + CLOCK_ERROR_MAX_US
    time_us = scenario.world.history.time_us
    scenario.check(time_us < latest, f"the log's time {time_us} is not in the future")
    for server in scenario.servers:
        missing = [each for each in sessions if not server.knows_session(each)]
        scenario.check(not missing, f"no session has expired on {server.name}")


@_schedule("clocks-a-day-ahead", servers=3)
def clocks_a_day_ahead(scenario: Scenario) -> Script:
    """All clocks start a day ahead, are corrected, and later jump ahead again briefly.

    The clocks always agree with each other. Log time cannot go backwards, but it must keep
    advancing, or reservations would be held for an extra day and the run would not end. The later
    jump is too brief to be accepted.
    """
    for server in scenario.servers:
        server.skew_us += DAY_US
    yield scenario.wait_for_leader()
    yield scenario.until("the log has a timestamp", lambda: scenario.world.history.time_us)
    for server in scenario.servers:
        server.skew_us -= DAY_US
    scenario.log("the clocks are corrected")
    yield scenario.sleep(scenario.random.randrange(300 * MS))
    for server in scenario.servers:
        server.crash()
        scenario.run.start(server)
    yield scenario.wait_for_leader()
    for by_us in (2 * DAY_US, -2 * DAY_US):
        for server in scenario.servers:
            server.skew_us += by_us
        scenario.log(f"the clocks jump by {by_us // DAY_US:+} days")
        yield scenario.sleep(scenario.random.randrange(2_000 * MS))
    yield Heal(tuple(scenario.servers))
    latest = EPOCH_US + scenario.world.now + DAY_US + CLOCK_ERROR_MAX_US
    time_us = scenario.world.history.time_us
    scenario.check(time_us < latest, f"the log's time {time_us} is not two days ahead")


@_schedule("copied-directory-unheard", servers=3)
def copied_directory_unheard(scenario: Scenario) -> Script:
    """A copied server is partitioned during its identity check, and later meets the original.

    The copy passes the check and starts. Once the two processes can reach each other, the newer one
    must stop, regardless of which one the other servers have heard from.
    """
    yield scenario.wait_for_leader()
    original, copy = yield from scenario.copy_one()
    scenario.disable_loss(original, copy)  # A server that stops sends only one reply.
    for server in scenario.servers:
        scenario.silence(server, copy)
        scenario.silence(copy, server)
    copy.start()
    yield scenario.until("the copy has passed its identity check", lambda: copy.engine_started)
    yield scenario.sleep(scenario.random.randrange(2_000 * MS))
    scenario.check(copy.displaced is None, "the copy has not detected the original yet")
    scenario.world.unblock(original.host, copy.host)
    scenario.world.unblock(copy.host, original.host)
    yield scenario.eventually("the copy has stopped", lambda: copy.displaced)
    yield scenario.eventually("the original has raised an alarm", lambda: original.alarms)
    scenario.check(original.alive and original.displaced is None, "the original is still running")
    yield Heal(tuple(scenario.servers))


@_schedule("disk-put-back", servers=3)
def disk_put_back(scenario: Scenario) -> Script:
    """A follower's disk is rolled back, losing entries that the follower has acknowledged.

    If it kept voting, it and a lagging follower could elect a leader that lacks an acknowledged
    command. Instead it must rejoin with a new id, which takes over the vote of the old id. The
    leader then crashes.
    """
    yield scenario.wait_for_leader()
    server, copy = yield from scenario.copy_one()
    yield from scenario.make_lead(
        scenario.random.choice([s for s in scenario.servers if s is not server])
    )
    leader, old = scenario.leader, server.node_id
    assert leader is not None
    ballot, copied = scenario.node(leader).promised, copy.disk.last_index
    for other in scenario.servers:
        scenario.disable_loss(leader, other)
    if scenario.random.random() < 0.5:
        (lagging,) = [each for each in scenario.servers if each not in (leader, server)]
        scenario.silence(leader, lagging)
    yield scenario.until(
        "the follower has acknowledged more entries",
        lambda: scenario.verified(leader, server) > copied,
    )
    server.crash(0)
    server.take_copy(copy)
    scenario.join()
    yield scenario.sleep(scenario.random.randrange(300 * MS))
    scenario.run.start(server)
    yield scenario.until("the follower has restarted", lambda: server.engine)
    scenario.assume(
        leader.leads and scenario.node(leader).promised == ballot, "the leader has not changed"
    )
    yield scenario.eventually("the follower has a new id", lambda: server.node_id != old)
    yield scenario.eventually(
        "the new id has replaced the old id as a voter",
        lambda: (
            scenario.agrees(scenario.servers, 3) and server.node_id in scenario.voter_ids(server)
        ),
    )
    leader.crash(0)
    yield Heal(tuple([each for each in scenario.servers if each is not leader]))


@_schedule("leader-hidden-from-clients", servers=3)
def leader_hidden_from_clients(scenario: Scenario) -> Script:
    """Only the servers can reach the leader, so followers forward the clients' commands.

    Forwarded attempts are then delayed on their way to the leader. A call times out, and its client
    restarts and reuses the idempotency key. Next, the follower crashes, or the leader crashes,
    transfers leadership or becomes reachable again. The delayed attempts may arrive long after
    other attempts of the same commands have completed.
    """
    yield scenario.wait_for_leader()
    # Clients without a session will have to open one through a follower.
    with_sessions = scenario.random.random() < 0.5
    yield scenario.until(
        "the clients are ready",
        lambda: all(each.session_id if with_sessions else each.alive for each in scenario.clients),
    )
    yield scenario.wait_for_leader()
    leader = scenario.leader
    assert leader is not None
    ballot = scenario.node(leader).promised
    others = [each for each in scenario.servers if each is not leader]
    scenario.hide_from_clients(leader)
    yield scenario.wait_for_responses()
    client = scenario.random.choice(scenario.clients)
    yield scenario.until(
        "the client is connected to a follower", lambda: scenario.server_of(client) in others
    )
    follower = scenario.server_of(client)
    assert follower is not None
    before = scenario.forwarded(follower)
    late_us = scenario.random.randrange(300 * MS, 1_500 * MS)
    scenario.world.clog(follower.host, leader.host, scenario.world.now + late_us)
    client.submit_keyed(timeout_us=100 * MS)
    yield scenario.until(
        "a forwarded attempt is delayed", lambda: scenario.forwarded(follower) - before
    )
    yield scenario.sleep(200 * MS)
    client.crash()
    scenario.run.start_client(client)
    if scenario.random.random() < 0.5:
        yield scenario.wait_for_responses()
    scenario.assume(
        leader.leads and scenario.node(leader).promised == ballot, "the leader has not changed"
    )
    match scenario.random.choice(("follower", "leader", "transfer", "reached")):
        case "follower":
            follower.crash()
        case "leader":
            leader.crash()
        case "transfer":
            yield from scenario.make_lead(scenario.random.choice(others))
        case "reached":
            scenario.show_to_clients(leader)
            yield scenario.eventually(
                "the clients are connected to the leader",
                lambda: all(
                    scenario.server_of(each) is scenario.leader for each in scenario.clients
                ),
            )
    yield scenario.wait_for_responses()
    yield Heal(tuple(scenario.servers))
