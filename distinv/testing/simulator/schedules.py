"""Stories of the moments in which data could be lost, most of them of who votes.

Each is told against a world drawn from a seed (`stage.py`): `distinv simulate --schedule NAME`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from distinv.testing.simulator.drawing import MS
from distinv.testing.simulator.stage import Heal, Schedule, Stage, Story
from distinv.testing.simulator.world import FOREVER_US
from distinv.testing.virtual_network import EPOCH_US

if TYPE_CHECKING:
    from distinv.testing.simulator.servers import SimServer

DAY_US = 24 * 3_600 * 1_000 * MS
TEN_YEARS_US = 10 * 365 * DAY_US
HONEST_US = 120_000 * MS
"""No other clock is further from the right time in a run."""

SCHEDULES: dict[str, Schedule] = {}


def _schedule(
    name: str, *, servers: int, late: tuple[int, ...] = ()
) -> Callable[[Callable[[Stage], Story]], Callable[[Stage], Story]]:
    def keep(story: Callable[[Stage], Story]) -> Callable[[Stage], Story]:
        SCHEDULES[name] = Schedule(name, story, servers, late)
        return story

    return keep


@_schedule("unsynced-change", servers=3, late=(1, 2))
def unsynced_change(stage: Stage) -> Story:
    """A sole leader loses power with its 1 → 3 change unsynced.

    The newcomers have the change durably, the leader never had it. By their log they are two of
    three; but by the set before they are nobody, and the one voter of that set does not know of
    them when it returns: it decides alone.
    """
    alone, *newcomers = stage.servers
    yield stage.until("it leads alone", lambda: alone.leads)
    for server in newcomers:
        stage.run.start(server)
    yield stage.until("it has appended the change", lambda: stage.is_changing(alone))
    alone.disk.stall(FOREVER_US)
    change = stage.node(alone).voters_index
    ballot = stage.node(alone).log.ballot_at(change)
    stage.insist(len(stage.set_of(alone)) == 3, "the change is one to three voters")
    knowing = stage.chance.choice((newcomers, newcomers, newcomers[:1]))
    for server in newcomers:
        if server not in knowing:
            stage.silence(alone, server)
    names = " and ".join(server.name for server in knowing)
    yield stage.until(
        f"{names} hold the change durably",
        lambda: all(stage.holds_durably(each, change, ballot) for each in knowing),
    )
    alone.crash(0)
    stage.insist(alone.disk.last_index < change, "the change was not durable where it was made")
    stage.join()
    yield stage.while_passes(stage.chance.randrange(300 * MS, 1_500 * MS))
    stage.part([alone])
    alone.disk.stalled_until = 0
    stage.run.start(alone)
    yield stage.until("it leads alone again", lambda: alone.leads)
    yield stage.while_passes(stage.chance.randrange(500 * MS))
    stage.join()
    yield Heal(tuple(stage.servers))
    yield stage.until("all know three voters", lambda: stage.agrees(stage.servers, 3))


@_schedule("swap-and-election", servers=4)
def swap_and_election(stage: Stage) -> Story:
    """A swap of one voter for another races a change of leader.

    {L, A, B} becomes {L, A, N} in the leader's log, and before that is committed L is cut off:
    alone, or together with N (then they are a majority of the new set), or when A holds the swap
    as well. The others elect a leader, who may or may not know of it.
    """
    yield stage.somebody_leads()
    leader = stage.leader
    assert leader is not None
    yield stage.until("all voters are there", lambda: len(stage.voters(leader)) == 3)
    (newcomer,) = [each for each in stage.servers if each not in stage.voters(leader)]
    yield stage.until(
        "the newcomer has kept up",
        lambda: leader.leads and stage.streams(leader, newcomer),
    )
    kept, goes = stage.chance.sample([v for v in stage.voters(leader) if v is not leader], 2)
    wanted = tuple(sorted([leader.node_id, kept.node_id, newcomer.node_id]))
    leader.change_vote(goes.node_id, votes=False)
    yield stage.until("the swap is appended", lambda: stage.is_changing(leader))
    stage.insist(stage.set_of(leader) == wanted, f"{newcomer.name} shall vote for {goes.name}")
    index = stage.node(leader).voters_index
    ballot = stage.node(leader).log.ballot_at(index)
    how = stage.chance.choice(("alone", "with the newcomer", "known to another"))
    if how == "known to another":
        stage.silence(leader, goes)
        stage.silence(leader, newcomer)
        yield stage.until(
            f"{kept.name} holds the swap", lambda: stage.holds_durably(kept, index, ballot)
        )
    stage.part([leader, newcomer] if how == "with the newcomer" else [leader])
    yield stage.until(
        "another one leads in a later term",
        lambda: any(each.leads and stage.node(each).promised > ballot for each in (kept, goes)),
    )
    yield stage.while_passes(stage.chance.randrange(1_000 * MS))
    stage.join()
    yield Heal(tuple(stage.servers))
    yield stage.until("all know three voters", lambda: stage.agrees(stage.servers, 3))


@_schedule("leavers-switched-off", servers=5)
def leavers_switched_off(stage: Stage) -> Story:
    """5 → 3, the leavers are switched off at their dismissal, and the leader dies with them.

    Of the three that are to vote one has never seen the change. It and the third one must be
    able to go on by themselves: that is what the dismissal promised.
    """
    yield stage.somebody_leads()
    leader = stage.leader
    assert leader is not None
    stage.insist(len(stage.voters(leader)) == 5, "five vote")
    leaver = stage.chance.choice([each for each in stage.servers if each is not leader])
    yield stage.until("the leaver runs", lambda: leaver.engine)
    leaver.leave()
    yield stage.until(
        "the change is appended",
        lambda: any(each.leads and stage.is_changing(each) for each in stage.servers),
    )
    leader = stage.leader
    assert leader is not None
    change = stage.node(leader).voters_index
    staying = [each for each in stage.voters(leader) if each is not leader]
    stage.insist(len(staying) == 2, "three are to vote, the leader among them")
    stage.insist(leaver not in staying, "the leaver is not to")
    unaware = stage.chance.choice(staying)
    stage.silence(leader, unaware)
    yield stage.until(f"{leaver.name} is dismissed", lambda: leaver.left)
    stage.insist(stage.node(unaware).voters_index < change, f"{unaware.name} knows of no change")
    for server in stage.servers:
        if server not in staying:
            server.crash(0)
    yield Heal(tuple(staying))
    yield stage.until("both know three voters", lambda: stage.agrees(staying, 3))


@_schedule("removed-while-one-is-down", servers=5)
def removed_while_one_is_down(stage: Stage) -> Story:
    """Of five servers one is down, another is removed, and a third dies: the rest goes on.

    Three vote after the removal. If the one that is down is one of them, the third failure is one
    too many, though three servers run.
    """
    yield stage.somebody_leads()
    leader = stage.leader
    assert leader is not None
    stage.insist(len(stage.voters(leader)) == 5, "five vote")
    others = [each for each in stage.servers if each is not leader]
    down = min(others, key=lambda each: each.node_id)  # of equals the lowest ids keep their votes
    removed = stage.chance.choice([each for each in others if each is not down])
    yield stage.until("it is known by all", lambda: stage.agrees(stage.servers, 5))
    down.crash()
    yield stage.while_passes(2 * stage.world.timing.quorum_us)
    running = [each for each in stage.servers if each is not down]

    def three_vote() -> bool:
        leader = stage.leader
        return leader is not None and len(stage.set_of(leader)) == 3 and stage.agrees(running, 3)

    while not three_vote():
        yield stage.somebody_leads()
        if stage.leader not in (None, removed):
            stage.leader.change_vote(removed.node_id, votes=False)
        yield stage.while_passes(stage.world.timing.order_us, unless=three_vote)
    leader = stage.leader
    assert leader is not None
    dies = stage.chance.choice([each for each in stage.voters(leader) if each in running])
    dies.crash()
    yield Heal(tuple([each for each in running if each is not dies]))


@_schedule("promoted-unaware", servers=5, late=(3, 4))
def promoted_unaware(stage: Stage) -> Story:
    """A promoted server does not know it yet while the leader dies.

    The change 3 → 5 is committed by a majority of both sets; another voter and the second
    newcomer have never seen it. Then the leader and the first newcomer die, and the second is one
    of the three of five that there are: it must answer as the voter that it does not know to be.
    """
    newcomers = stage.servers[3:]
    yield stage.somebody_leads()
    for server in newcomers:
        stage.run.start(server)
    yield stage.until(
        "the change is appended",
        lambda: any(each.leads and stage.is_changing(each) for each in stage.servers),
    )
    leader = stage.leader
    assert leader is not None
    change = stage.node(leader).voters_index
    stage.insist(len(stage.voters(leader)) == 5, "five are to vote")
    others = [each for each in stage.servers if each not in (leader, *newcomers)]
    unaware, aware = stage.chance.choice(others), stage.chance.sample(newcomers, 2)
    promoted = aware.pop()
    for server in (unaware, promoted):
        stage.silence(leader, server)
    yield stage.until(
        "the change is committed", lambda: leader.leads and stage.node(leader).commit >= change
    )
    for server in (unaware, promoted):
        stage.insist(stage.node(server).voters_index < change, f"{server.name} knows of no change")
    for server in (leader, *aware):
        server.crash(0)
    rest = [*others, promoted]
    yield Heal(tuple(rest))
    yield stage.until("they know five voters", lambda: stage.agrees(rest, 5))


@_schedule("promise-and-restart", servers=3)
def promise_and_restart(stage: Stage) -> Story:
    """A server promises a new leader, restarts, and hears nobody but the old one.

    The old leader stood still, and goes on as if nothing had happened. The new one has the promise
    that makes it a leader, and is not heard for a moment. Should the restarted server help the old
    one to decide anything, both have decided.
    """
    yield stage.somebody_leads()
    old = stage.leader
    assert old is not None
    others = [each for each in stage.servers if each is not old]
    yield stage.until("all follow it", lambda: all(each.applied > 2 for each in others))
    stage.insist(old.leads, "it leads still")
    ballot = stage.node(old).promised
    old.pause(FOREVER_US)
    stage.tell(f"{old.name} stands still")

    def promisers() -> list[SimServer]:
        return [
            each
            for each in others
            if stage.has_promised(each) > ballot
            and stage.has_promised(each).node not in (each.node_id, old.node_id, 0)
        ]

    yield stage.until("one has promised the other, durably", promisers)
    (promiser,) = promisers()
    (new,) = [each for each in others if each is not promiser]
    promiser.crash(0)
    for server in (old, promiser):
        stage.silence(new, server)
    promiser.took_part = False
    stage.run.start(promiser)
    yield stage.until("it takes part again", lambda: promiser.took_part)
    old.resume()
    yield stage.while_passes(stage.chance.randrange(50 * MS, 400 * MS))
    stage.join()
    yield Heal(tuple(stage.servers))


@_schedule("copied-directory", servers=3)
def copied_directory(stage: Stage) -> Story:
    """A server's directory is copied while it works, and a second process starts with the copy.

    It has the same id, and an old log: what it promised and acknowledged would not be true. It
    asks first, is answered, and stops before it has said anything under that id, however often it
    is started. The original goes on, and raises an alarm.
    """
    yield stage.somebody_leads()
    original, copy = yield from stage.copy_one()
    copied = copy.disk.last_index
    stage.lose_nothing_between(original, copy)
    if stage.chance.random() < 0.5:
        yield from stage.make_lead(stage.chance.choice(stage.servers))
    yield stage.until("the original has gone on", lambda: original.applied > copied)
    for _ in range(stage.chance.randrange(1, 4)):
        stage.run.start(copy)
        yield stage.until("the copy has asked", lambda: copy.took_part or not copy.alive)
        stage.demand(not copy.took_part, "the copy has taken no part")
        stage.demand(copy.displaced, "it has stopped because of the original")
        yield stage.owed("the original has raised an alarm", lambda: original.alarms)
        stage.demand(original.engine and original.displaced is None, "the original goes on")
        yield stage.while_passes(stage.chance.randrange(500 * MS))
    yield Heal(tuple(stage.servers))


@_schedule("moved-directory", servers=3)
def moved_directory(stage: Stage) -> Story:
    """A server's directory is moved to another machine, and then somebody starts the old one.

    Nothing is wrong with the move: the server goes on there. The old machine, whose directory was
    the same and is older by now, must not take part again.
    """
    yield stage.somebody_leads()
    moved = stage.chance.choice(stage.servers)
    yield stage.until("it has a log", lambda: moved.applied > 2)
    moved.crash()
    new = stage.run.copy_of(moved)
    stage.lose_nothing_between(moved, new)
    stage.run.start(new)
    yield stage.owed("it takes part there", lambda: new.took_part)
    moved.took_part, moved_to = False, moved.disk.last_index
    yield stage.until("it has gone on", lambda: new.applied > moved_to)
    stage.run.start(moved)
    yield stage.owed("the old one has asked", lambda: moved.took_part or not moved.alive)
    stage.demand(moved.displaced and not moved.took_part, "it stopped before it took part")
    stage.demand(new.engine and new.displaced is None, "the new one goes on")
    yield Heal(tuple([each for each in stage.servers if each is not moved]))
    stage.demand(new.engine and new.displaced is None, "the new one has gone on")


@_schedule("clock-ten-years-ahead", servers=3)
def clock_ten_years_ahead(stage: Stage) -> Story:
    """A server whose clock is ten years ahead is made to lead.

    Everything that expires does so on the time that a leader writes into the log, and that never
    goes back. So it must not write its own, but leave to one whose clock others share: no
    session expires, no key is forgotten.
    """
    wrong = stage.chance.choice(stage.servers)
    wrong.skew_us += TEN_YEARS_US
    stage.tell(f"the clock of {wrong.name} is ten years ahead")
    yield stage.somebody_leads()
    yield stage.until(
        "every client has a session", lambda: all(each.session_id for each in stage.clients)
    )
    sessions = [each.session_id for each in stage.clients]
    yield from stage.make_lead(wrong)
    ballot = stage.node(wrong).promised
    others = [each for each in stage.servers if each is not wrong]
    yield stage.owed(
        "another one leads in a later term",
        lambda: any(each.leads and stage.node(each).promised > ballot for each in others),
    )
    for client in stage.clients:  # what they sent with keys comes again
        client.crash()
        stage.run.start_client(client)
    yield stage.while_passes(stage.chance.randrange(1_000 * MS))
    yield Heal(tuple(stage.servers))
    latest = EPOCH_US + stage.world.now + HONEST_US
    time_us = stage.world.history.time_us
    stage.demand(time_us < latest, f"the log's time {time_us} is not in the future")
    for server in stage.servers:
        missing = [each for each in sessions if not server.knows_session(each)]
        stage.demand(not missing, f"no session has expired on {server.name}")


@_schedule("clocks-a-day-ahead", servers=3)
def clocks_a_day_ahead(stage: Stage) -> Story:
    """All clocks are a day ahead at first, are set right, and then jump again for a while.

    So all agree each time. The log's time cannot go back: but it goes on, or what is held would be
    held for a day (and the run would not end). The later jump is too short to count.
    """
    for server in stage.servers:
        server.skew_us += DAY_US
    yield stage.somebody_leads()
    yield stage.until("the log has that time", lambda: stage.world.history.time_us)
    for server in stage.servers:
        server.skew_us -= DAY_US
    stage.tell("the clocks are set right")
    yield stage.while_passes(stage.chance.randrange(300 * MS))
    for server in stage.servers:
        server.crash()
        stage.run.start(server)
    yield stage.somebody_leads()
    for by_us in (2 * DAY_US, -2 * DAY_US):
        for server in stage.servers:
            server.skew_us += by_us
        stage.tell(f"the clocks jump by {by_us // DAY_US:+} days")
        yield stage.while_passes(stage.chance.randrange(2_000 * MS))
    yield Heal(tuple(stage.servers))
    latest = EPOCH_US + stage.world.now + DAY_US + HONEST_US
    time_us = stage.world.history.time_us
    stage.demand(time_us < latest, f"the log's time {time_us} is not two days ahead")


@_schedule("copied-directory-unheard", servers=3)
def copied_directory_unheard(stage: Stage) -> Story:
    """The copy is cut off while it asks, and takes part; then the two hear each other.

    The newer one stops, whichever of them the others heard.
    """
    yield stage.somebody_leads()
    original, copy = yield from stage.copy_one()
    stage.lose_nothing_between(original, copy)  # who stops answers once
    for server in stage.servers:
        stage.silence(server, copy)
        stage.silence(copy, server)
    copy.start()
    yield stage.until("the copy takes part", lambda: copy.took_part)
    yield stage.while_passes(stage.chance.randrange(2_000 * MS))
    stage.demand(copy.displaced is None, "nobody has told the copy")
    stage.world.unblock(original.host, copy.host)
    stage.world.unblock(copy.host, original.host)
    yield stage.owed("the copy has stopped", lambda: copy.displaced)
    yield stage.owed("the original has raised an alarm", lambda: original.alarms)
    stage.demand(original.alive and original.displaced is None, "the original goes on")
    yield Heal(tuple(stage.servers))


@_schedule("disk-put-back", servers=3)
def disk_put_back(stage: Stage) -> Story:
    """A follower's disk is put back to an earlier state, and what it acknowledged since is gone.

    Should it vote on, it and the follower that lags could elect a leader without a command that was
    acknowledged. It begins anew instead, gets the vote of its old id, and then the leader dies.
    """
    yield stage.somebody_leads()
    server, copy = yield from stage.copy_one()
    yield from stage.make_lead(stage.chance.choice([s for s in stage.servers if s is not server]))
    leader, old = stage.leader, server.node_id
    assert leader is not None
    ballot, copied = stage.node(leader).promised, copy.disk.last_index
    for other in stage.servers:
        stage.lose_nothing_between(leader, other)
    if stage.chance.random() < 0.5:
        (lagging,) = [each for each in stage.servers if each not in (leader, server)]
        stage.silence(leader, lagging)
    yield stage.until("it has acknowledged more", lambda: stage.verified(leader, server) > copied)
    server.crash(0)
    server.take_copy(copy)
    stage.join()
    yield stage.while_passes(stage.chance.randrange(300 * MS))
    stage.run.start(server)
    yield stage.until("it takes part again", lambda: server.engine)
    stage.insist(
        leader.leads and stage.node(leader).promised == ballot, "the leader has led all the time"
    )
    yield stage.owed("it has begun anew", lambda: server.node_id != old)
    yield stage.owed(
        "its new id votes, and the old one does not",
        lambda: stage.agrees(stage.servers, 3) and server.node_id in stage.set_of(server),
    )
    leader.crash(0)
    yield Heal(tuple([each for each in stage.servers if each is not leader]))


@_schedule("leader-hidden-from-clients", servers=3)
def leader_hidden_from_clients(stage: Stage) -> Story:
    """No client reaches the leader, though every server does: followers pass commands on.

    Then copies are late on their way from a follower to the leader. A caller gives up, its client
    restarts and uses the key again. The follower crashes, or the leader does, or hands over, or is
    reached again: the copies may come when others of the same commands have long been answered.
    """
    yield stage.somebody_leads()
    with_sessions = stage.chance.random() < 0.5  # else they open them through a follower
    yield stage.until(
        "the clients are there",
        lambda: all(each.session_id if with_sessions else each.alive for each in stage.clients),
    )
    yield stage.somebody_leads()
    leader = stage.leader
    assert leader is not None
    ballot = stage.node(leader).promised
    others = [each for each in stage.servers if each is not leader]
    stage.hide_from_clients(leader)
    yield stage.all_are_answered()
    client = stage.chance.choice(stage.clients)
    yield stage.until("a follower passes on", lambda: stage.home_of(client) in others)
    follower = stage.home_of(client)
    assert follower is not None
    before = stage.passed_on(follower)
    late_us = stage.chance.randrange(300 * MS, 1_500 * MS)
    stage.world.clog(follower.host, leader.host, stage.world.now + late_us)
    client.use_a_key(patience_us=100 * MS)
    yield stage.until("copies are late", lambda: stage.passed_on(follower) - before)
    yield stage.while_passes(200 * MS)
    client.crash()
    stage.run.start_client(client)
    if stage.chance.random() < 0.5:
        yield stage.all_are_answered()
    stage.insist(
        leader.leads and stage.node(leader).promised == ballot, "the leader has led all the time"
    )
    match stage.chance.choice(("follower", "leader", "hands over", "reached")):
        case "follower":
            follower.crash()
        case "leader":
            leader.crash()
        case "hands over":
            yield from stage.make_lead(stage.chance.choice(others))
        case "reached":
            stage.show_to_clients(leader)
            yield stage.owed(
                "the clients talk to the leader",
                lambda: all(stage.home_of(each) is stage.leader for each in stage.clients),
            )
    yield stage.all_are_answered()
    yield Heal(tuple(stage.servers))
