"""Seed corpus: real datagrams and their contents, captured from a short simulated run."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from functools import cache, partial
from random import Random
from typing import Any

from attrs import define, field

from distinv.api import calls, query_builders
from distinv.api.calls import Call
from distinv.api.memos import set_memo
from distinv.api.query_builders import PreparedQuery
from distinv.api.reorder_points import thresholds_after
from distinv.entry import Voter, VoterSet, encode_voters
from distinv.errors import BadDatagram, InvalidRequest
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import LineRow, Receive, decode_command_untrusted
from distinv.inventory.protocol.queries import EntryKey, FormerUnitsQuery
from distinv.model import Reservation
from distinv.testing.reference.archiving import archive_call
from distinv.testing.reference.model import Operation, ReferenceModel, build
from distinv.testing.reference.operations import COMMANDS, QUERIES, Draw
from distinv.testing.virtual_hosts import Client
from distinv.testing.virtual_network import VirtualNetwork
from distinv.wire import messages
from distinv.wire.batch import ClusterSettings, LogCommand
from distinv.wire.codec import decode_untrusted
from distinv.wire.frame import (
    HEADER_BYTES,
    Data,
    Unordered,
    parse_chunks_untrusted,
    parse_header_untrusted,
)
from distinv.wire.keyring import seal_for
from distinv.wire.seal import Seal
from distinv.wire.shared_limits import encode_limits
from distinv.wire.stream import StreamReader
from distinv.wire.versions import NEWEST_PROTOCOL
from fuzz.fuzzer.fixtures import start_cluster, start_server, tight, tight_network

PER_KIND_MAX = 60
"""Maximum number of examples per message type, because a run sends thousands of heartbeats."""
DATAGRAMS_MAX = 2_000
_LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


@define
class Corpus:
    """Example inputs by layer, in the order in which they were captured."""

    datagrams: list[bytes] = field(factory=list)
    bodies: list[bytes] = field(factory=list)
    """Decrypted datagram bodies, each a sequence of chunks."""
    messages: list[bytes] = field(factory=list)
    commands: list[bytes] = field(factory=list)
    queries: list[bytes] = field(factory=list)
    outcomes: list[bytes] = field(factory=list)
    answers: list[bytes] = field(factory=list)
    elections: list[bytes] = field(factory=list)
    """Bodies of the election plugin's messages."""
    payloads: list[bytes] = field(factory=list)
    """Log entry payloads: voter sets and command batches."""


@cache
def captured(sealed: bool, election: str = "bully") -> Corpus:
    """Capture the traffic of a bootstrap, a workload, a failover and membership changes."""
    net = tight_network(1, sealed=sealed)
    net.recorded = []
    servers = start_cluster(net, election)
    client = Client(net)
    for call in work():
        client.session.submit(call.encode(), net.now, net.now + 5_000_000)
    net.run(300_000)
    for ask in sample_queries():
        client.session.query(
            ask.encode(), net.now, net.now + 5_000_000, is_cheap=ask.query.is_cheap
        )
    client.session.query(sample_queries()[0].encode(), net.now, net.now + 1_000, min_seq=1)
    news = query_builders.history((10**6, 0), 10).encode()
    client.session.query(
        news, net.now, net.now + 5_000_000, linearizable=False, patience_us=100_000
    )
    client.session.status(net.now, net.now + 5_000_000)
    client.session.end_session(4_097, net.now, net.now + 5_000_000)
    net.run(300_000)
    leader = next(each for each in servers if each.engine.node.serving)
    leader.crash(keep_store=True)
    net.run(1_500_000)
    client.session.submit(calls.receive({"apple": 1}).encode(), net.now, net.now + 5_000_000)
    net.run(500_000)
    leader.start()
    net.run(1_000_000)
    _grow_and_shrink(net, client, election)
    return _build_corpus((data for _, _, data in net.recorded), seal_for(net.key, server=True))


def _grow_and_shrink(net: VirtualNetwork, client: Client, election: str) -> None:
    """Add a server that needs a snapshot, promote it, transfer leadership and remove it."""
    for _ in range(2 * net.config.limits.log_keep_entries):
        client.session.submit(calls.receive({"apple": 1}).encode(), net.now, net.now + 5_000_000)
        client.wake()
        net.run(50_000)
    late = start_server(net, 4, election)
    net.run(4_000_000)
    for what in ("promote", "transfer", "leave"):
        server = 0 if what == "transfer" else late.id
        client.session.admin_request(what, server, net.now, net.now + 2_500_000)
        client.wake()
        net.run(3_000_000)
    if not late.engine.leaving.done:
        raise AssertionError("the added server failed to leave the cluster")


def captured_seal() -> Seal:
    """Return the `Seal` that decrypts the encrypted sample datagrams."""
    return seal_for(tight_network(1, sealed=True).key, server=True)


_INITIAL_STEPS: tuple[Operation, ...] = (
    ("put_location", {"name": "shelf", "sellable": True}),
    ("put_item", {"sku": "apple", "attributes": {"colour": "red", "n": 3, "x": None}}),
    ("put_item", {"sku": "bolt", "unit": "kg", "scale": 3}),
    ("receive", {"lines": {"apple": 7, "bolt": 3}, "reference": "PO-1", "note": "first"}),
    ("set_reorder_point", {"sku": "apple", "reorder_point": 50}),
    ("reserve", {"lines": {"apple": 2, "bolt": 1}, "ttl": 0.2, "reference": "cart-1"}),
    ("receive", {"lines": {"bolt": 1}}),
    ("reverse", {"seq": 7}),
    ("put_item", {"sku": "spare"}),  # These two are never stocked, so that they can be deleted.
    ("put_location", {"name": "spare"}),
)
"""Fixed commands that run before the random commands.

Tests rely on the stock of "apple" and on the main location, so the random commands do not touch
either.
"""


@cache
def work() -> list[Call[Any]]:
    """Return commands that fill every table: each operation at least once, and some rejections."""
    model, draw = ReferenceModel(), Draw(Random(0), ("bolt", "Äpfel"), ("shelf", "van"), (3_600,))
    steps = [*_INITIAL_STEPS]
    for step in steps:
        model.execute([step])
    model.pass_time(1)
    model.pass_time(1_000_000)  # Expire the reservation before generating commands.
    for name in COMMANDS:
        kinds = [_kind((name, draw.arguments(name, model.state))) for _ in range(30)]
        for kind in dict.fromkeys(kinds):
            steps += model.example(name, draw, partial(_is_of, kind))
    return [
        *(build([step]) for step in steps),
        calls.receive({"apple": 9}, idempotency_key="order-7"),
        calls.put_location("attic", sellable=True),
        calls.transfer({"apple": 2}, source="main", destination="attic"),
        calls.ship({"apple": 100_000}),
        calls.set_on_hand("apple", 5, if_version=999),
        calls.delete_location("nowhere"),
        archive_call(1, fingerprint=0, step_lines=10),
        calls.reserve({"apple": 1}, ttl=3_600, idempotency_key="cart-2"),
        calls.reserve({"apple": 1}, ttl=0.2),
        calls.execute([calls.receive({"apple": 4}), calls.ship({"apple": 2})]),
        calls.set_on_hand("apple", 2, location="attic", force=True, reason="count"),
        calls.receive({"apple": 1}, location="attic", occurred_at=_LONG_AGO),
        calls.receive({"apple": 1}, location="attic", occurred_at=_LONG_AGO, late="apply"),
        calls.execute(
            [calls.backorder({"apple": 1}, location="attic", at_most=5), set_memo(None, b"memo")]
        ),
        calls.amend(Reservation(1, "held", (), None, _LONG_AGO), {"apple": 1}),
        calls.put_location("stall", sellable=True),
        calls.purchase({"apple": 3}, location="stall", occurred_at=_LONG_AGO, happened=True),
        calls.receive({"apple": 1}, location="stall", late="apply", happened=True),
        calls.transfer({"apple": 1}, "stall", "main", happened=True),
        calls.set_reorder_point("apple", 1, location="stall", up_to=6),
        calls.put_item("crate", components={"apple": 2}),
        *(calls.receive({"apple": 1}) for _ in range(10)),
    ]


def protocol_for(seed: int) -> int:
    """Return the protocol version of a fuzzed store, which is usually the newest."""
    return 1 if seed % 4 == 3 else NEWEST_PROTOCOL


def switch_to(protocol: int) -> list[LogCommand]:
    """Return the commands that switch a new store to a protocol version."""
    limits = encode_limits(tight().limits, protocol)
    return [ClusterSettings(protocol, limits)] if protocol > 1 else []


def is_premature(command: bytes, machine: StateMachine) -> bool:
    """Return whether a command needs a newer protocol, so that no server would append it yet."""
    try:
        needed = decode_command_untrusted(command, machine.limits).protocol
    except InvalidRequest:
        return False
    return needed > machine._execution.protocol


def _kind(operation: Operation) -> type:
    """Return the encoded operation type, which can depend on the builder's arguments."""
    return type(build([operation]).operations[0])


def _is_of(kind: type, operation: Operation) -> bool:
    return _kind(operation) is kind


@cache
def sample_queries() -> Sequence[PreparedQuery[Any]]:
    """Return sample queries, including at least one of every kind."""
    model, draw = ReferenceModel(), Draw(Random(0), ("apple",), ("main",))
    for step in _INITIAL_STEPS:
        model.execute([step])
    drawn = {}
    for name in [*QUERIES] * 20:
        prepared = getattr(query_builders, name)(**draw.arguments(name, model.state))
        drawn[name, type(prepared.query)] = prepared
    return [
        query_builders.level("apple"),
        *drawn.values(),
        query_builders.get_item("nothing"),
        query_builders.ledger(sku="apple", limit=3),
        query_builders.list_reservations(reference="cart-1"),
        query_builders.resolve("order-7"),
        query_builders.history((3, 0), 10),
        query_builders.unknown(["apple", "nothing"], ["main"]),
        query_builders.latest_counts([("apple", "main")]),
        query_builders.reversals("order-7"),
        query_builders.last_reversals([3], 1.0),
        query_builders.named_item_rows(["apple", "nothing"]),
        query_builders.list_uncounted(1, since=datetime(2026, 1, 1, tzinfo=UTC)),
        thresholds_after(None),
        query_builders.delivery_checks(Receive((LineRow("apple", 1),), "main"), "key", 0),
        PreparedQuery(
            FormerUnitsQuery((EntryKey(3, "apple", "main", 1, 1),)), lambda answer: answer.measures
        ),
    ]


def voter_payloads() -> list[bytes]:
    """Return sample payloads of voter set entries."""
    return [
        encode_voters(VoterSet("shop", 7, tuple(Voter(node, f"s{node}") for node in nodes)))
        for nodes in ((1,), (1, 2, 3), (5, 4, 3, 2, 1), ())
    ]


def _build_corpus(datagrams: Iterable[bytes], seal: Seal) -> Corpus:
    corpus = Corpus(commands=[*dict.fromkeys(call.encode() for call in work())])
    counts: dict[type, int] = {}
    streams: dict[tuple[int, int, int], StreamReader] = {}
    nexts: dict[tuple[int, int, int], int] = {}
    for data in datagrams:
        header = parse_header_untrusted(data)
        head, sealed = data[:HEADER_BYTES], data[HEADER_BYTES:]
        body = seal.open_untrusted(header.sender_boot, header.counter, head, sealed)
        found: list[bytes] = []
        for chunk in parse_chunks_untrusted(body):
            if isinstance(chunk, Unordered):
                found.append(chunk.body)
            elif isinstance(chunk, Data):
                key = (header.sender_boot, header.receiver_boot, chunk.epoch)
                if chunk.seq == nexts.get(key, 0):
                    nexts[key] = chunk.seq + 1
                    streams.setdefault(key, StreamReader(1 << 22)).feed(chunk.payload, found)
        rare = [message for message in found if _keep(corpus, message, counts)]
        if len(corpus.datagrams) < DATAGRAMS_MAX or rare:
            corpus.datagrams.append(data)
            corpus.bodies.append(body)
    return corpus


def _keep(corpus: Corpus, body: bytes, counts: dict[type, int]) -> bool:
    """Add a message and its payloads to the corpus, unless its type has enough examples."""
    try:
        message = decode_untrusted(body)
    except BadDatagram as problem:  # A real server sent this message.
        raise AssertionError(
            f"a server sent the invalid message {body.hex()}: {problem}"
        ) from problem
    counts[type(message)] = counts.get(type(message), 0) + 1
    if counts[type(message)] > PER_KIND_MAX:
        return False
    corpus.messages.append(body)
    match message:
        case messages.Query(query=query):
            corpus.queries.append(query)
        case messages.Reply(result=result):
            corpus.outcomes.append(result)
        case messages.Answer(result=result):
            corpus.answers.append(result)
        case messages.ElectionMessage(body=own):
            corpus.elections.append(own)
        case messages.Append(entries=entries) | messages.PullReply(entries=entries):
            corpus.payloads.extend(entry.payload for entry in entries if entry.payload)
        case messages.MulticastBody(body=inner):
            _keep(corpus, inner, counts)
        case _:
            pass
    return True
