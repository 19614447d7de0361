"""Commands for transcripts of the bare protocol, which run on the core's `Node`s.

Messages arrive and disks sync only while a command advances time (`tick`, `run`).
"""

from collections.abc import Callable
from typing import Any

import attrs
import words
from record import TIMEOUT_MS, Record, settle
from recorder import Recorder, commands_of
from script import ScriptError, duration_ms, duration_us, expect
from support.core.core_harness import CoreCluster, Held, Server, voter_set
from words import letter, node_of

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.core.leader import Leader
from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.entry import NO_BALLOT, Ballot, Entry, NodeId, encode_voters
from distinv.testing.simulator.hostile import AlwaysMe, Silent
from distinv.wire.batch import SessionCommand

MS = 1_000
_ELECTIONS: dict[str, ElectionFactory] = {
    "bully": Bully,
    "ring": Ring,
    "always-me": AlwaysMe,
    "silent": Silent,
}


class CoreScenario:
    """A cluster of servers a, b, c, … whose election is silent by default."""

    def __init__(self) -> None:
        self._cluster: CoreCluster | None = None
        self.record = Record(lambda: self._cluster.now if self._cluster is not None else 0)
        self._recorder: Recorder | None = None
        self._held: list[list[Held]] = []
        self._election = ""
        self._numbers = 0
        self._tickets = 0

    @property
    def cluster(self) -> CoreCluster:
        if self._cluster is None:
            raise ScriptError("a transcript must begin with 'servers'")
        return self._cluster

    @property
    def recorder(self) -> Recorder:
        assert self._recorder is not None
        return self._recorder

    def _server(self, name: str, *, alive: bool = True) -> Server:
        server = self.cluster.servers.get(node_of(name))
        if server is None:
            raise ValueError(f"there is no server {name}")
        if alive and not server.alive:
            raise ValueError(f"{name} is down")
        return server

    def _living(self) -> list[Server]:
        return [server for server in self.cluster.servers.values() if server.alive]

    # --- setup --------------------------------------------------------------------------------

    def do_servers(self, count: str, *settings: str) -> None:
        """Create the cluster.

        The settings are `election=NAME`, `disk=TIME`, `network=TIME`, `seed=N`, `learners=N`
        (additional uninitialized servers), any field of `Limits`, and any field of `Timing` without
        its `_us` suffix.
        """
        if self._cluster is not None:
            raise ScriptError("the servers already exist")
        election, disk_us, network_us, seed = "silent", 100, 100, 0
        learners = 0
        limits: dict[str, int] = {}
        timing: dict[str, int] = {}
        for setting in settings:
            name, _, value = setting.partition("=")
            if name == "election" and value in _ELECTIONS:
                election = self._election = value
            elif name == "disk":
                disk_us = duration_us(value)
            elif name == "network":
                network_us = duration_us(value)
            elif name == "seed":
                seed = int(value)
            elif name == "learners":
                learners = int(value)
            elif name in attrs.fields_dict(Limits):
                limits[name] = int(value)
            elif f"{name}_us" in attrs.fields_dict(Timing):
                timing[f"{name}_us"] = duration_us(value)
            else:
                raise ValueError(f"unknown setting {setting!r}")
        self._cluster = cluster = CoreCluster(
            int(count),
            learners=learners,
            seed=seed,
            election=_ELECTIONS[election],
            limits=Limits(**limits),
            timing=Timing(**timing),
            latency_us=network_us,
            sync_us=disk_us,
        )
        self._recorder = Recorder(cluster, self.record, self._election)

    def do_show(self, *kinds: str) -> None:
        """Show messages of the given kinds, or disk syncs if the kind is `disk`."""
        for kind in kinds:
            if kind == "disk":
                self.recorder.show_disk.update(self.cluster.servers)
            self.recorder.hidden.discard(kind)

    def do_hide(self, *kinds: str) -> None:
        for kind in kinds:
            if kind == "disk":
                self.recorder.show_disk.clear()
            self.recorder.hidden.add(kind)

    # --- time ---------------------------------------------------------------------------------

    def do_tick(self, time: str) -> None:
        self.cluster.run(duration_ms(time))

    def do_run(self, until: str, who: str, what: str = "") -> None:
        """Advance time until a condition holds: `run until quiet`, `run until b serves` or `run
        until any serves`.
        """
        if until != "until":
            raise ValueError("expected 'run until'")
        if who == "quiet":
            settle(self.record, self.cluster.run)
            return
        servers = [*self.cluster.servers.values()] if who == "any" else [self._server(who)]
        asks = _CONDITIONS.get(what)
        if asks is None:
            raise ValueError(
                f"unknown condition {what!r}: expected one of {', '.join(_CONDITIONS)}"
            )
        came = self.cluster.run(TIMEOUT_MS, lambda: any(map(asks, servers)))
        assert came, f"timed out after {TIMEOUT_MS} ms"

    # --- servers ------------------------------------------------------------------------------

    def do_elect(self, name: str) -> None:
        """Make a server campaign as in a leadership transfer, and run until the cluster is
        quiet.
        """
        server = self._server(name)
        self._campaign(server, "leadership transfer", server.node.leader_ballot)
        assert self.cluster.run(TIMEOUT_MS, lambda: server.serves), f"{name} is not serving"
        settle(self.record, self.cluster.run)

    def do_nominate(self, name: str) -> None:
        """Nominate a server as an election would, so that it campaigns with a pre-vote."""
        server = self._server(name)
        if not server.node.may_campaign():
            raise ValueError(f"{name} cannot campaign: it has a leader or is backing off")
        self._campaign(server, "nominated", NO_BALLOT)

    def _campaign(self, server: Server, reason: str, ordered_by: Ballot) -> None:
        server.turn()  # Update the node's clock first.
        server.node.become_candidate(reason, ordered_by)
        server.turn()

    def do_suspect(self, name: str) -> None:
        """Report to the server that its leader's process is gone."""
        server = self._server(name)
        leader = server.node.leader
        if leader is None or leader == server.id:
            raise ValueError(f"{name} is not following a leader")
        server.turn(events.PeerRefused(leader))
        self.cluster.run(0)

    def do_transfer(self, source: str, arrow: str, target: str) -> None:
        expect(arrow == "->", "transfer a -> b")
        self._server(source).turn(events.TransferLeadership(node_of(target)))

    def do_request(self, name: str, what: str, server: str) -> None:
        """Send an admin request to a server: `request a promote d` or `request a remove b`."""
        if what not in ("promote", "remove"):
            raise ValueError(f"unknown request {what!r}: expected promote or remove")
        self._tickets += 1
        votes = what == "promote"
        self._server(name).turn(events.VoteChange(self._tickets, node_of(server), votes))

    def do_propose(self, name: str, *voters: str) -> None:
        """Make the leader append this voter set immediately, bypassing the autopilot."""
        server = self._server(name)
        role = server.node.role
        expect(isinstance(role, Leader), f"{name} is not the leader")
        assert isinstance(role, Leader)
        role.append_voters(encode_voters(voter_set(map(node_of, voters))))
        server.turn()

    def do_crash(self, name: str) -> None:
        """Cut the power, losing everything that is not on disk."""
        self._server(name).crash()
        self.record.say(f"{name}       crashes")

    def do_restart(self, name: str) -> None:
        server = self._server(name, alive=False)
        with self.record.silence():
            server.restart()
        self.recorder.forget(server)
        last = words.position(server.node.log.last)
        promised = words.ballot(server.node.promised)
        self.record.say(f"{name}       starts with promised {promised}, log to {last}")

    def do_sleep(self, name: str, time: str) -> None:
        """Pause the process. Messages that arrive in the meantime wait."""
        server, time_ms = self._server(name), duration_ms(time)
        server.batch_us = server.late_us = time_ms * MS
        server.deliver(events.EndTurn())
        self.cluster.run(time_ms)
        server.batch_us = server.late_us = 0

    def do_stall(self, name: str) -> None:
        """Stall the disk, so that writes complete only at `sync`."""
        self._server(name).stalled = True
        self.recorder.show_disk.add(self._server(name).id)

    def do_sync(self, name: str) -> None:
        self._server(name).sync()

    def do_unstall(self, name: str) -> None:
        self._server(name).stalled = False
        self._server(name).sync()
        self.recorder.show_disk.discard(self._server(name).id)

    # --- clients ------------------------------------------------------------------------------

    def do_submit(self, name: str, *commands: str) -> None:
        batch = []
        for command in commands:
            self._numbers += 1
            batch.append(SessionCommand(1, self._numbers, 0, command.encode()))
        self._server(name).turn(events.Submit(batch))

    def do_read(self, name: str) -> None:
        self._tickets += 1
        self.record.say(f"{name}       receives read {self._tickets}")
        self._server(name).read(self._tickets)

    # --- network ------------------------------------------------------------------------------

    def do_cut(self, source: str, arrow: str, target: str) -> None:
        one, other = self._server(source, alive=False).id, self._server(target, alive=False).id
        expect(arrow in ("->", "<->"), "cut a -> b, or cut a <-> b")
        self.cluster.cut((one, other))
        if arrow == "<->":
            self.cluster.cut((other, one))

    def do_isolate(self, name: str) -> None:
        self.cluster.isolate(self._server(name, alive=False).id)

    def do_heal(self) -> None:
        self.cluster.heal()

    def do_hold(
        self, source: str, arrow: str, target: str, kind: str, count: str = "1000000"
    ) -> None:
        """Hold back the next messages of this kind until `deliver` or `drop`. The name `any`
        matches every server.
        """
        expect(arrow == "->", "hold a -> b Append")

        left = int(count)

        def which(one: NodeId, other: NodeId, message: Any) -> bool:
            nonlocal left
            fits = source in ("any", letter(one)) and target in ("any", letter(other))
            picked = fits and type(message).__name__ == kind and left > 0
            left -= picked
            return picked

        self._held.append(self.cluster.hold_between(which))

    def do_deliver(self, source: str, arrow: str, target: str) -> None:
        """Deliver the oldest held message from `source` to `target`."""
        self.cluster.pass_on(self._take_held(source, target))

    def do_drop(self, source: str, arrow: str, target: str) -> None:
        held = self._take_held(source, target)
        self.record.say(f"{source} -x {target}  {words.message(held.message)}   (lost)")

    def _take_held(self, source: str, target: str) -> Held:
        for held in self._held:
            for each in held:
                if (letter(each.source.id), letter(each.target.id)) == (source, target):
                    held.remove(each)
                    return each
        raise ValueError(f"nothing is held between {source} and {target}")

    def do_forget(self) -> None:
        """Drop all held messages, and stop holding back new messages."""
        for held in self._held:
            held.clear()
        self.do_release()

    def do_release(self) -> None:
        """Deliver all held messages, and stop holding back new messages."""
        for held in self._held:
            self.cluster.release(held)
        self._held.clear()

    # --- inspection ---------------------------------------------------------------------------

    def do_state(self) -> None:
        for server in self.cluster.servers.values():
            self.record.say(_state_of(server))

    def do_voters(self) -> None:
        """Show each server's voter sets in play. A quorum needs a majority of each set."""
        for server in self._living():
            sets = [" ".join(map(letter, each)) for each in server.node.sets]
            self.record.say(f"{letter(server.id)}  " + (" and ".join(sets) or "none"))

    def do_logs(self, first: str = "1") -> None:
        """Show the logs, starting at index `first`."""
        for server in self.cluster.servers.values():
            entries = _whole_log(server)[int(first) - 1 :]
            texts = [words.entry(entry, words.plain) for entry in entries]
            self.record.say(f"{letter(server.id)}  " + (" · ".join(texts) or "nothing"))

    # --- checks -------------------------------------------------------------------------------

    def check_prefix(self) -> None:
        """Assert that each server's applied log is a prefix of the longest applied log."""
        logs = [server.durable[: server.applied] for server in self.cluster.servers.values()]
        longest = max(logs, key=len)
        for server, log in zip(self.cluster.servers.values(), logs):
            same = [each.hash for each in log] == [each.hash for each in longest[: len(log)]]
            assert same, f"{letter(server.id)} has applied a different log"

    def check_one_leader_per_ballot(self) -> None:
        assert not self.recorder.rivals, f"two leaders in {', '.join(self.recorder.rivals)}"

    def check_committed(self, *commands: str) -> None:
        """Assert that exactly these commands are committed, in this order."""
        found = commands_of(self.cluster.committed)
        assert found == list(commands), f"the committed commands are {found}"

    def check_caught_up(self) -> None:
        ends = {server.applied for server in self._living()}
        assert len(ends) == 1, f"servers have applied up to {sorted(ends)}"

    def check_voters(self, *names: str) -> None:
        """Assert that this is the only voter set in play on every running server."""
        for server in self._living():
            found = [" ".join(map(letter, each)) for each in server.node.sets]
            assert found == [" ".join(names)], f"{letter(server.id)}: {' and '.join(found)}"

    def check_leader(self, name: str) -> None:
        leader = self.cluster.leader
        found = letter(leader.id) if leader is not None else "none"
        assert found == name, f"the leader is {found}"

    def check_leaders(self, count: str) -> None:
        """Assert the total number of leaderships so far."""
        found = len(self.recorder.leaders)
        assert found == int(count), f"{found} leaderships"

    def check_unanswered(self, request_id: str) -> None:
        answered = any(int(request_id) in server.ready for server in self.cluster.servers.values())
        assert not answered, f"read {request_id} was answered"

    def check_answered(self, request_id: str) -> None:
        answered = any(int(request_id) in server.ready for server in self.cluster.servers.values())
        assert answered, f"read {request_id} was not answered"


_CONDITIONS: dict[str, Callable[[Server], bool]] = {
    "serves": lambda server: server.serves,
    "leads": lambda server: server.leads,
    "campaigns": lambda server: server.campaigns,
    "has-the-log": lambda server: bool(server.applied),
    "steps-down": lambda server: not server.leads,
}


def _state_of(server: Server) -> str:
    name, node = letter(server.id), server.node
    if not server.alive:
        last = words.position(server.durable[-1].position)
        return (
            f"{name}  down       on disk: promised {words.ballot(server.durable_promise)}, {last}"
        )
    standing = "serves" if server.serves else node.state.value
    return (
        f"{name}  {standing:<9}  promised {words.ballot(node.promised):<4}"
        f"  log {words.position(node.log.last):<6}  durable {node.durability.durable_index}"
        f"  commit {node.commit}  applied {server.applied}"
    )


def _whole_log(server: Server) -> list[Entry]:
    if not server.alive:
        return server.durable
    log = server.node.log
    bodies = (log.body(index) for index in range(1, log.last_index + 1))
    return [body for body in bodies if body is not None]
