"""Fuzz targets that send datagrams through a server's complete receive path.

The *outsider* does not have the cluster key. It sends mutated copies of captured datagrams. In a
cluster without a key, these copies have valid checksums.

The *insider* has the key and has completed the handshake. Its datagrams are valid, but they contain
messages that no real server or client would send.
"""

from random import Random
from typing import Any

from msgspec.structs import replace

from distinv.api import calls, query_builders
from distinv.core.events import Effect, Event, InvariantBroken
from distinv.core.node import Node
from distinv.credentials import make_claims
from distinv.entry import ORIGIN, TERM_JUMP_MAX, Ballot, NodeId, Voter, VoterSet, encode_voters
from distinv.errors import UpgradeNeeded
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.wire.codec import encode
from distinv.wire.frame import (
    HEADER_BYTES,
    Header,
    encode_ack,
    encode_announce,
    encode_data,
    encode_header,
    encode_unordered,
    parse_header_untrusted,
)
from distinv.wire.keyring import make_credential, seal_for
from distinv.wire.messages import (
    AdminRequest,
    EndSession,
    HeartbeatAck,
    Join,
    MulticastBody,
    OpenSession,
    Ping,
    Query,
    QueryFailed,
    Removed,
    Request,
    Requests,
    ShortQuery,
    SnapshotNeeded,
    SnapshotPart,
    SnapshotPull,
    StatusRequest,
    WitnessQuery,
)
from fuzz.fuzzer import bounds
from fuzz.fuzzer.fixtures import Intruder, start_cluster, start_server, tight_network
from fuzz.fuzzer.inputs.corpus import Corpus, captured
from fuzz.fuzzer.inputs.generators import KINDS, MessageGenerator, Pool
from fuzz.fuzzer.inputs.mutation import Mutator
from fuzz.fuzzer.target import Fuzz, Target
from fuzz.fuzzer.targets.snapshots import fabricated_snapshot

TURN_EVERY = 16
"""Number of datagrams that the victim receives per turn."""
_PAUSES_US = (200, 200, 500, 500, 1_000, 5_000, 60_000)
_LONG_PAUSE_US = 900_000
"""A pause that is long enough to trigger timeouts and leader elections."""
_PROGRESS_US = 40_000_000
_BODY_BYTES_MAX = 60_000


def _watch_term(node: Node) -> None:
    """Patch `node` so that an assertion fails if its term grows too much in a single step."""
    step = node.step
    if "step" in vars(node):
        return

    def watched(event: Event, now: int) -> list[Effect]:
        before = node.promised.term
        effects = step(event, now)
        assert node.promised.term - before <= TERM_JUMP_MAX, (
            "the term increased by more than the limit in a single step"
        )
        return effects

    vars(node)["step"] = watched


class ServerFuzz(Fuzz):
    """Base class of the server targets: a cluster, one victim server, and the checks on it."""

    net: VirtualNetwork
    victim: Server

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(f"siege {seed}")
        self._pauses = Random(f"pauses {seed}")
        self._fed = 0
        self._probes = 0

    def take(self, datagram: bytes, address: tuple[str, int]) -> str:
        """Deliver a datagram to the victim, check its invariants, and return the outcome."""
        engine = self.victim.engine
        dropped, node = sum(engine.endpoint.dropped.values()), engine.consensus
        _watch_term(node)
        engine.receive(datagram, address, self.net.now)
        node.check()
        self._fed += 1
        if self._fed % TURN_EVERY == 0:
            bounds.check(self._tables())
            self.victim.wake()
            long = self._pauses.random() < 0.01
            self.net.run(_LONG_PAUSE_US if long else self._pauses.choice(_PAUSES_US))
        return "dropped" if sum(engine.endpoint.dropped.values()) > dropped else "taken"

    def works(self) -> bool:
        """Return whether a new client can write and then read back its write."""
        self._probes += 1
        net = self.net
        client = Client(net, ("10.0.1.1", 6_000 + self._probes))
        sku, count = f"probe-{self._probes}-{self._fed}", 1 + self._probes % 9
        call = calls.execute([calls.put_item(sku), calls.receive({sku: count})])
        ask, deadline = query_builders.level(sku), net.now + _PROGRESS_US
        try:
            written = client.wait(client.session.submit(call.encode(), net.now, deadline))
            if written is None or written.error:
                return False
            assert isinstance(written.value, bytes)
            call.value(written.value)
            read = client.wait(client.session.query(ask.encode(), net.now, deadline))
        finally:
            client.stop()
        if read is None or read.error:
            return False
        assert isinstance(read.value, bytes)
        level = ask.value(read.value)
        assert level.on_hand == count, f"wrote {count}, read {level.on_hand}"
        return True

    def check(self) -> None:
        engine = self.victim.engine
        engine.endpoint.check()
        engine.client_handler.drop_idle_clients(0)
        bounds.check(self._tables())

    def sizes(self) -> dict[str, int]:
        return bounds.sizes(self._tables())

    def _tables(self) -> dict[str, bounds.Table]:
        limits = self.net.config.limits
        kept = bounds.Table(len(self.victim.snapshots._data), limits.snapshot_bytes_max)
        return {**bounds.engine_tables(self.victim.engine, limits), "snapshot bytes": kept}


# --- without the key ----------------------------------------------------------------------------


class Outsider(ServerFuzz):
    """Sends mutated real datagrams, forged headers and noise to clusters with or without a key."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.sealed = seed % 2 == 0
        self.net = tight_network(seed, sealed=self.sealed)
        self.net.recorded = []
        self.servers = start_cluster(self.net, ("bully", "ring")[seed // 2 % 2])
        serving = [each for each in self.servers if each.engine.consensus.serving]
        following = [each for each in self.servers if not each.engine.consensus.serving]
        self.victim = (serving if seed % 3 else following)[0]
        assert self.works()
        self._corpus = self._for_victim([data for _, _, data in self.net.recorded])
        self.net.recorded = None
        self._mutator = Mutator(self.random, self._corpus)
        self._seal = seal_for(self.net.key, server=True)

    def _for_victim(self, datagrams: list[bytes]) -> list[bytes]:
        """Return the datagrams that the server under test would accept, without near-duplicates."""
        boots = (0, self.victim.engine.endpoint.boot)
        kept = {
            (len(data), parse_header_untrusted(data).sender): data
            for data in datagrams
            if parse_header_untrusted(data).receiver_boot in boots
        }
        return list(kept.values())

    def generate(self) -> bytes:
        mutator = self._mutator
        choice = mutator.below(12)
        if choice == 0:
            return mutator.noise()
        data = bytes(mutator.pick(self._corpus))
        if choice == 1:
            return data  # A replay.
        if choice < 6:
            return mutator.mutate_bytes(data)
        if choice < 9:
            return self._with_body(data, mutator.mutate_bytes(data[HEADER_BYTES:]))
        return self._with_header(data)

    def _with_body(self, data: bytes, body: bytes) -> bytes:
        """Replace the body. If the cluster has no key, also recompute the checksum."""
        if self.sealed:
            return data[:HEADER_BYTES] + body
        return data[:HEADER_BYTES] + self._seal.seal(1, 1, data[:HEADER_BYTES], body[:-4])

    def _with_header(self, data: bytes) -> bytes:
        """Replace the header fields. If the cluster has no key, also recompute the checksum."""
        header, pick = parse_header_untrusted(data), self._mutator.pick
        number = self.random.getrandbits(64)
        fields: dict[str, Any] = {
            "flags": pick((0, 0, 0, 1, 2, 255)),
            "fingerprint": pick((header.fingerprint, header.fingerprint, b"\0\0\0\0", b"abcd")),
            "cluster_id": pick((header.cluster_id, 0, number)),
            "sender": NodeId(pick((header.sender, header.sender, self.victim.id, number >> 1))),
            "sender_boot": pick((header.sender_boot, self.victim.engine.endpoint.boot, number, 1)),
            "receiver_boot": pick(
                (self.victim.engine.endpoint.boot, 0, number, header.receiver_boot)
            ),
            "counter": pick((header.counter + 1, number, 2**64 - 1, 1)) & (2**64 - 1),
        }
        head = encode_header(Header(**fields))
        body = data[HEADER_BYTES:]
        if self.sealed and fields["flags"] != 1:
            return head + body
        return head + self._seal.seal(1, 1, head, body[:-4])

    def feed(self, data: bytes) -> str:
        port = 1 + self._fed % 60_000
        return self.take(data, ("10.0.9.9", port))

    def check(self) -> None:
        super().check()
        assert self.works(), "the cluster no longer serves clients"


# --- with the key -------------------------------------------------------------------------------

_MESSAGE, _SEVERAL, _MULTICAST, _STREAM, _CHUNKS, _STALE = range(6)
"""Input kinds, selected by an input's first byte. The second byte selects the sender."""

_CLIENT_MESSAGES = (
    OpenSession,
    Request,
    Requests,
    Query,
    ShortQuery,
    WitnessQuery,
    StatusRequest,
    EndSession,
    Ping,
)
_SNAPSHOT_MESSAGES = (SnapshotNeeded, SnapshotPull, SnapshotPart)
_MEMBERSHIP_MESSAGES = (AdminRequest, Removed, Join, HeartbeatAck, QueryFailed)
_THEMES: tuple[tuple[type, ...], ...] = (
    *(KINDS, _CLIENT_MESSAGES, _SNAPSHOT_MESSAGES, _MEMBERSHIP_MESSAGES) * 6,
    *((kind,) for kind in KINDS),
)
_THEME_EVERY = 400
_ROLES = ("leader", "follower", "follower", "blank")


class Insider(ServerFuzz):
    """Fuzzes a server with messages from two malicious peers that have the cluster key.

    One peer is an unknown server, and the other impersonates a voter. All other servers behave
    correctly.

    Only two errors are allowed to stop a server permanently:

    - `InvariantBroken`, because the impersonator can fabricate conflicting histories.
    - `UpgradeNeeded`, because a server must not skip entries from a later release.

    After either error, the fuzzer sets up a new cluster.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.stopped = 0
        self.stuck = 0
        self._scenes = 0
        self._election = ("bully", "ring")[seed // 2 % 2]
        self._replaced: Server | None = None
        self._set_up()

    def _set_up(self) -> None:
        self._scenes += 1
        self._fed = 0
        self._theme: tuple[type, ...] = KINDS
        """The message types that the fuzzer currently favors.

        Sending many messages of a few types reaches states that an even mix would miss.
        """
        self._start_hosts(self.seed * 1_000 + self._scenes)
        for intruder in (self._voter, self._stranger):
            intruder.endpoint.cluster_id = self.victim.engine.endpoint.cluster_id
            intruder.greet(self.victim.id, self.victim.address)
        corpus = captured(False, self._election)
        self._mutator = Mutator(self.random, corpus.messages)
        self._generator = MessageGenerator(self.random, self._pool(corpus))
        self._copy = fabricated_snapshot(self.victim.engine.cluster_id, self._voter.id)
        self._refresh()

    def _start_hosts(self, number: int) -> None:
        """Start the server under test, the rest of its cluster and the two malicious peers."""
        role = _ROLES[self.seed % len(_ROLES)]
        self.net = tight_network(number, sealed=self.seed // 4 % 2 == 0)
        if role == "blank":
            self.victim = start_server(self.net, 1, self._election)
            start_server(self.net, 2, self._election)
            address, node = ("10.0.0.3", 4747), None
            self.net.run(400_000)
        else:
            servers = start_cluster(self.net, self._election)
            leader = next(each for each in servers if each.engine.consensus.serving)
            following = [each for each in servers if each is not leader]
            self.victim = leader if role == "leader" else following[0]
            impostor = following[1] if role == "leader" or number % 3 else leader
            impostor.crash(keep_store=True)
            address, node, self._replaced = impostor.address, impostor.id, impostor
        self._voter = Intruder(self.net, address, node)
        self._stranger = Intruder(self.net, ("10.0.9.9", 9))

    # --- inputs -------------------------------------------------------------------------------

    def _pool(self, corpus: Corpus) -> Pool:
        engine, impostor = self.victim.engine, self._voter.id
        ids = (impostor, self._stranger.id, self.victim.id)
        sets = [
            encode_voters(VoterSet("shop", engine.cluster_id, tuple(Voter(n, "s") for n in nodes)))
            for nodes in ((), (impostor,), ids, tuple(sorted(ids)))
        ]
        return Pool(
            texts=["shop", self._election, "s1", "", "x" * 300, "no_leader", "leader"],
            bodies=[b"", *corpus.commands, *corpus.queries, *corpus.elections, *corpus.outcomes],
            payloads=[b"", b"\x93", *corpus.payloads, *sets, *(set_[:-2] for set_ in sets)],
        )

    def _refresh(self) -> None:
        """Refill the pool of field values from the current state of the server under test."""
        engine, pool = self.victim.engine, self._generator.pool
        node, machine, number = engine.consensus, self.victim.machine, self.random.getrandbits(62)
        log, promised = node.log, node.promised
        impostor, stranger = self._voter.id, self._stranger.id
        last, commit = log.last.index, node.commit
        pool.ballots = [
            promised,
            node.leader_ballot,
            Ballot(promised.term, impostor),
            Ballot(promised.term + 1, impostor),
            Ballot(promised.term + 1, impostor),
            Ballot(promised.term + 1, stranger),
            Ballot(promised.term + 1, node.self_id),
            log.last.ballot,
        ]
        if self.random.random() < 0.02:
            jump = self._mutator.pick((2**31, TERM_JUMP_MAX, TERM_JUMP_MAX + 1, 2**62))
            pool.ballots.append(Ballot(min(promised.term + jump, 2**63 - 1), impostor))
        places = (log.position(at) for at in (last, last, last - 1, commit, commit - 1, 1))
        pool.positions = [place for place in places if place is not None] + [ORIGIN]
        pool.numbers = [
            *(0, 1, 2, last, last + 1, commit, commit + 1, promised.term, node.now, node.clock_us),
            *(impostor, stranger, node.self_id, engine.cluster_id, (2 << 12), (3 << 12)),
        ]
        sessions = [each.id for each in list(machine._sessions._sessions.values())[-4:]] or [1]
        lasts = [machine.last_number(session) or 0 for session in sessions]
        mark = engine.peers.announcer.histories.mark()
        pool.named = {
            "cluster_name": ["shop"],
            "cluster_id": [engine.cluster_id],
            "label": [self._election],
            "session": [*sessions, number],
            "number": [
                *(last + 1 for last in lasts),
                lasts[0],
                getattr(node.role, "_number", 5),
                node.read_index_requests._number,
                number % 100,
            ],
            "leader": [node.leader or 0, impostor, 0],
            "leader_boot": [engine.endpoint.boot],
            "client": [*engine.client_handler.clients],
            "nonce": [number, 5],
            "copy": [1, 2],
            "mark": [b"", mark, mark[::-1], bytes(len(mark)), mark[:-1] + b"?"],
            "min_seq": [0, 0, machine.seq + 1, number],
            "what": ["promote", "remove", "leave", "transfer", "transfer", "rule"],
            "server": [0, impostor, stranger, node.self_id, *node.voters, number],
            **self._snapshot_fields(),
        }

    def _snapshot_fields(self) -> dict[str, list[Any]]:
        """Return plausible values for the fields of snapshot messages.

        The values come from forged snapshots and from the snapshots that the server under test is
        sending or receiving.
        """
        engine, node, copy = self.victim.engine, self.victim.engine.consensus, self._copy
        sender, fetch = engine.maintenance.sender._snapshot, engine.maintenance.fetch
        begun, offset = fetch._head, fetch._offset
        given = None if sender is None else sender.head
        heads = [each for each in (copy.head, begun, given) if each is not None]
        forged_heads = [
            replace(copy.head, size_bytes=self._mutator.pick((0, 1, 999, 1 << 20, 2**63 - 1))),
            replace(copy.head, digest=self.random.randbytes(16)),
            replace(copy.head, position=node.log.last),
            replace(copy.head, voters=VoterSet("shop", 7, (Voter(1, "x"),) * 999)),
        ]
        return {
            "head": [copy.head, copy.head, *heads, begun, None, *forged_heads],
            "digest": [b"", *(each.digest for each in heads)],
            "offset": [0, offset, offset, 2**62, 1 << 20],
            "data": [*[copy.read(offset, 16 << 10)] * 3, b"", b"x" * 999],
            "above": [0, node.commit, node.commit, node.log.last.index, 2**62],
            "base": [0, node.commit + 1, node.commit + 1, node.log.last.index, 2**62],
        }

    def _message(self) -> bytes:
        choice = self._mutator.below(10)
        if choice < 2:
            body = bytes(self._mutator.pick(captured(False, self._election).messages))
        else:
            body = encode(self._generator.any(self._theme if choice % 4 else KINDS))
        if choice < 6:
            return body
        return (
            self._mutator.mutate_structure(body) if choice < 9 else self._mutator.mutate_bytes(body)
        )

    def generate(self) -> bytes:
        if self._fed % TURN_EVERY == 0:
            self._refresh()
        if self._fed % _THEME_EVERY == 0:
            self._theme = self._mutator.pick(_THEMES)
        below = self._mutator.below
        who, choice = below(2), below(20)
        if choice < 12:
            return bytes([_MESSAGE, who]) + self._message()
        if choice < 15:
            bodies = (self._message() for _ in range(1 + below(12)))
            return bytes([_SEVERAL, who]) + b"".join(encode_unordered(body) for body in bodies)
        if choice == 15:
            return bytes([_MULTICAST, who]) + self._message()
        if choice == 16:
            return bytes([_STREAM, who]) + self._message()
        if choice == 17:
            return bytes([_STALE, who]) + encode_unordered(self._message())
        chunks = (
            encode_unordered(self._message()),
            encode_data(below(5), below(9), self.random.randbytes(1 + below(50))),
            encode_ack(below(5), below(99), [(below(99), below(99)) for _ in range(below(4))]),
            encode_announce(below(5), below(99)),
        )
        return bytes([_CHUNKS, who]) + self._mutator.mutate_bytes(bytes(self._mutator.pick(chunks)))

    # --- feeding inputs -----------------------------------------------------------------------

    def feed(self, data: bytes) -> str:
        try:
            return self._feed(data)
        except InvariantBroken, UpgradeNeeded:
            self.stopped += 1
            self._set_up()
            return "stopped"

    def _feed(self, data: bytes) -> str:
        kind, who = (data[0] % 6, data[1] % 2) if len(data) > 1 else (0, 0)
        body = data[2:_BODY_BYTES_MAX]
        intruder = self._voter if who else self._stranger
        victim = self.victim
        boot = 0 if kind == _STALE else victim.engine.endpoint.boot
        if kind == _MULTICAST:
            body = encode(MulticastBody(body))
        if kind == _STREAM:
            intruder.endpoint.send(victim.id, body, self.net.now)
            intruder.wake()
        chunks = encode_unordered(body) if kind in (_MESSAGE, _MULTICAST) else body
        if self._fed % 512 == 511:  # Reconnect in case the victim has dropped this peer.
            intruder.greet(victim.id, victim.address)
        return self.take(intruder.forge(boot, chunks), intruder.address)

    def check(self) -> None:
        """Stop the malicious peers, restart the real voter, and check whether the cluster recovers.

        A failure to recover is counted but is not an error, because a peer with the cluster key can
        always disrupt a cluster.
        """
        super().check()
        if self._replaced is not None:
            self._voter.stop()
            self._stranger.stop()
            try:
                self._replaced.start()
                self.stuck += not self.works()
            except InvariantBroken, UpgradeNeeded:
                self.stopped += 1
        self._set_up()

    def sizes(self) -> dict[str, int]:
        return {**super().sizes(), "stopped": self.stopped, "stuck": self.stuck}


class Holder(Insider):
    """Sends server-only messages from two clients with credentials. The server must ignore them."""

    def _set_up(self) -> None:
        super()._set_up()
        self._term = self.victim.engine.consensus.promised.term

    def _start_hosts(self, number: int) -> None:
        self.net = tight_network(number, sealed=True)
        assert self.net.key is not None
        servers = start_cluster(self.net, self._election)
        self.victim = next(
            each for each in servers if each.engine.consensus.serving is bool(self.seed % 2)
        )
        nonces = Random(number)
        self._voter, self._stranger = [
            Intruder(
                self.net,
                address,
                node,
                make_credential(self.net.key, make_claims(name, may), nonces.randbytes(12)),
            )
            for address, node, name, may in (
                (("10.0.9.8", 8), servers[0].id, "till-7", "till"),
                (("10.0.9.9", 9), None, "office", "office"),
            )
        ]

    def feed(self, data: bytes) -> str:
        return self._feed(data)

    def check(self) -> None:
        """Assert that the cluster still serves clients and has held no election."""
        ServerFuzz.check(self)
        assert self.works(), "the cluster no longer serves clients"
        assert self.victim.engine.consensus.promised.term == self._term, "the term changed"


INBOX = (
    "wire.endpoint.Endpoint.receive_untrusted",
    "wire.notices.Notices.reject_version_untrusted",
)
TARGETS = (
    Target(
        "outsider",
        "datagrams sent to a server by a peer that lacks the cluster key",
        (*INBOX, "wire.notices.Notices.take_wrong_key_untrusted"),
        Outsider,
        per_seed=8_000,
        check_every=4_000,
        stateful=True,
    ),
    Target(
        "holder",
        "messages sent to a server by a client that has a credential",
        (*INBOX, "wire.endpoint.Endpoint._find_untrusted"),
        Holder,
        per_seed=8_000,
        check_every=4_000,
        stateful=True,
    ),
    Target(
        "insider",
        "messages sent to a server by a peer that has the cluster key",
        (*INBOX, "wire.codec.decode_untrusted", "wire.mark.decode_mark_untrusted"),
        Insider,
        per_seed=8_000,
        check_every=4_000,
        stateful=True,
    ),
)
