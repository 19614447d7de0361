"""Every message that a server accepts from a client, sent with an expired or revoked credential."""

from collections.abc import Callable

import pytest
from attrs import frozen
from msgspec.structs import replace
from support.server.virtual_cluster import MS, VirtualCluster

from distinv.api import calls, query_builders
from distinv.config import SECOND, Limits
from distinv.credentials import Credential, make_claims
from distinv.server.background_jobs import BackgroundJob
from distinv.server.router import ROUTES, WITH_CREDENTIAL, Router
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import EPOCH_US, EndpointHost
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.events import Incoming
from distinv.wire.keyring import make_credential, seal_for
from distinv.wire.messages import (
    AdminRequest,
    Discover,
    EndSession,
    Goodbye,
    HistoryQuery,
    KeyRequest,
    Message,
    OpenSession,
    Ping,
    Query,
    QueryFailed,
    Request,
    RequestNotAppended,
    Requests,
    Servers,
    SessionOpened,
    ShortQuery,
    SnapshotPart,
    SnapshotPull,
    StatusReply,
    StatusRequest,
    WitnessQuery,
)

KEY = bytes(range(32))
EXPIRES_US = SECOND
LAG_US = EXPIRES_US // 5
"""An idle follower's log time runs slow, so the follower notices an expiry a little later."""
PUT_ITEM = calls.put_item("mug").encode()
LIST_ITEMS = query_builders.list_items().encode()
DENIED = "permission_denied"
NO_RESPONSE = ""


class Caller(EndpointHost):
    """A client that sends single messages to one server, and never retries."""

    hears_broadcasts = False

    def __init__(self, server: Server, secret: bytes | Credential) -> None:
        network = server.network
        endpoint = network.endpoint(network.new_id(), seal=seal_for(secret))
        super().__init__(network, ("10.0.2.1", len(network.hosts)), endpoint)
        self.server = server
        self.responses: list[Message] = []
        endpoint.connect(server.id, server.address, network.now)
        self.turn()
        assert network.run(SECOND, lambda: endpoint.connected(server.id))

    def on_message(self, incoming: Incoming) -> None:
        message = decode_untrusted(incoming.body)
        if type(message) is not Servers:  # Any credential may list the servers.
            self.responses.append(message)

    def send(self, message: Message) -> list[Message]:
        """Send a message, and return the responses."""
        self.responses = []
        self.endpoint.send(self.server.id, encode(message), self.network.now)
        self.turn()
        self.network.run(100 * MS)
        return self.responses


class CredentialHarness:
    """A cluster, and a credential with all rights that has a session and one applied command."""

    def __init__(self, role: str, ending: str) -> None:
        self.ending = ending
        self.cluster = VirtualCluster(3, late=3, limits=Limits(snapshot_chunk_bytes=1_000))
        self.cluster.key = KEY
        for server in self.cluster.servers:
            server.start()
        self.leader = self.cluster.settle()
        self.server = self.leader
        if role == "follower":
            self.server = next(server for server in self.cluster.servers if not server.serves)
        claims = make_claims("till-7", "office,operate")
        if ending == "expired":
            claims = replace(claims, expires_s=(EPOCH_US + EXPIRES_US) // SECOND)
        self.credential = make_credential(KEY, claims)
        self.till = Caller(self.server, self.credential)
        self.cluster.run(100 * MS)
        (opened,) = self.till.send(OpenSession(1, "", 1, pass_on=True))
        assert isinstance(opened, SessionOpened)
        self.session = opened.session
        self.mark = opened.mark
        assert outcome(self.till.send(self.request(1, PUT_ITEM))) == "Reply"

    def request(self, number: int, command: bytes) -> Request:
        return Request(self.session, number, 1, 1, command, pass_on=True)

    def end_credential(self) -> None:
        if self.ending == "expired":
            assert self.cluster.now < EXPIRES_US
            self.cluster.advance(EXPIRES_US + LAG_US)
        else:
            admin = Caller(self.leader, KEY)
            assert outcome(admin.send(AdminRequest(1, "revoke", 0, name="till-7"))) == "Answer"

    @property
    def last_index(self) -> int:
        return self.leader.engine.node.log.last_index


def describe(response: Message) -> str:
    match response:
        case QueryFailed() | RequestNotAppended():
            return response.reason
        case SnapshotPart(head=None, data=b"") if response.problem.startswith("denied access"):
            return DENIED
        case StatusReply() if response.digest:
            return "StatusReply with digest"
    return type(response).__name__


def outcome(responses: list[Message]) -> str:
    return ", ".join(sorted({describe(response) for response in responses}))


@frozen
class Case:
    """A message, and its outcome once the credential has expired or has been revoked."""

    name: str
    build: Callable[[CredentialHarness], Message]
    expired: str = DENIED
    revoked: str = DENIED
    is_same_while_valid: bool = False
    is_logged_if_expired: bool = False


def always(name: str, build: Callable[[CredentialHarness], Message], response: str) -> Case:
    return Case(name, build, response, response, is_same_while_valid=True)


def admin_case(what: str, name: str = "") -> Case:
    return Case(what, lambda _: AdminRequest(1, what, 99, name=name))


def witness_query(shop: CredentialHarness) -> WitnessQuery:
    return WitnessQuery(shop.leader.id, shop.leader.engine.endpoint.boot, 1, 0, LIST_ITEMS)


CASES: dict[type, list[Case]] = {
    OpenSession: [Case("open", lambda _: OpenSession(2, "other-name", 1, pass_on=True))],
    Request: [
        Case("command", lambda shop: shop.request(2, PUT_ITEM)),
        # A client can still learn the outcome of the commands that it sent in time.
        always("retry", lambda shop: shop.request(1, PUT_ITEM), "Reply"),
        Case(
            "cancellation",
            lambda shop: shop.request(2, b""),
            expired="Reply",
            revoked="session_expired",
            is_logged_if_expired=True,
        ),
    ],
    Requests: [
        Case(
            "bundle", lambda shop: Requests((shop.request(2, PUT_ITEM), shop.request(3, PUT_ITEM)))
        )
    ],
    EndSession: [
        Case(
            "close",
            lambda shop: EndSession(shop.session, pass_on=True),
            expired="SessionEnded",
            revoked="SessionEnded",
            is_same_while_valid=True,
            is_logged_if_expired=True,
        )
    ],
    Query: [
        Case("linearizable_read", lambda _: Query(1, True, 0, LIST_ITEMS)),
        Case("local_read", lambda _: Query(1, False, 0, LIST_ITEMS)),
        Case("read_ahead", lambda _: Query(1, False, 2, LIST_ITEMS)),
        Case("watch", lambda _: Query(1, False, 0, changes_after(0), SECOND)),
    ],
    ShortQuery: [
        Case("short_read", lambda _: ShortQuery(1, True, 0, LIST_ITEMS)),
        Case("short_local_read", lambda _: ShortQuery(1, False, 0, LIST_ITEMS)),
    ],
    # A witness never responds. test_witnessed_reads.py has the leader's checks.
    WitnessQuery: [always("witness", witness_query, NO_RESPONSE)],
    SnapshotPull: [Case("download", lambda _: SnapshotPull(b"", 0, 0))],
    StatusRequest: [Case("status", lambda _: StatusRequest(1), "StatusReply", "StatusReply")],
    AdminRequest: [
        *map(admin_case, ["promote", "remove", "leave", "transfer", "revoked", "whoami"]),
        *map(admin_case, ["check", "backup", "an_unknown_request"]),
        admin_case("revoke", "till-8"),
        admin_case("allow", "till-7"),
        admin_case("switch", "ring/"),
        admin_case("limits", '{"locations_max": 5}'),
        always("drop_key", lambda _: AdminRequest(1, "drop_key", 0, name="00000000"), DENIED),
    ],
    KeyRequest: [always("key_offer", lambda _: KeyRequest(1, "offer", b""), NO_RESPONSE)],
    # A client needs these to reach a server, which can then tell it why it is denied.
    Discover: [always("discover", lambda _: Discover("shop"), "Beacon")],
    Ping: [always("ping", lambda _: Ping(1), "Pong")],
    HistoryQuery: [
        always("history", lambda shop: HistoryQuery(shop.mark, 0, 0, 0, 0), "HistoryAnswer")
    ],
    Goodbye: [always("goodbye", lambda _: Goodbye(), NO_RESPONSE)],
}

each_case = pytest.mark.parametrize(
    ("kind", "case"),
    [pytest.param(kind, case, id=case.name) for kind, cases in CASES.items() for case in cases],
)
each_role = pytest.mark.parametrize("role", ["leader", "follower"])
each_ending = pytest.mark.parametrize("ending", ["expired", "revoked"])


def changes_after(seq: int) -> bytes:
    return query_builders.history((seq, 0), 9).encode()


def test_every_client_message_has_a_case() -> None:
    from_clients = {kind for kind, route in ROUTES.items() if route is Router.on_client_message}
    assert {kind for kind, cases in CASES.items() if cases} == from_clients | WITH_CREDENTIAL


@pytest.mark.slow
@each_case
def test_case_depends_on_the_credential_as_declared(kind: type, case: Case) -> None:
    shop = CredentialHarness("leader", "expired")
    message = case.build(shop)
    assert type(message) is kind
    assert (outcome(shop.till.send(message)) == case.revoked) == case.is_same_while_valid


@pytest.mark.slow
@each_case
@each_role
@each_ending
@pytest.mark.parametrize("connection", ["earlier", "new"])
def test_request_with_an_ended_credential(
    kind: type, case: Case, role: str, ending: str, connection: str
) -> None:
    shop = CredentialHarness(role, ending)
    shop.end_credential()
    till = shop.till
    if connection == "new":
        till = Caller(shop.server, shop.credential)
    last_index = shop.last_index
    assert outcome(till.send(case.build(shop))) == getattr(case, ending)
    is_logged = ending == "expired" and case.is_logged_if_expired
    assert shop.last_index == last_index + is_logged


@pytest.mark.slow
@each_role
@each_ending
def test_download_under_way_stops_when_the_credential_ends(role: str, ending: str) -> None:
    shop = CredentialHarness(role, ending)
    shop.till.send(SnapshotPull(b"", 0, 0))  # The first request only starts the copy.
    (first,) = shop.till.send(SnapshotPull(b"", 0, 0))
    assert isinstance(first, SnapshotPart)
    assert first.head is not None
    assert 0 < len(first.data) < first.head.size_bytes
    shop.end_credential()
    assert outcome(shop.till.send(SnapshotPull(first.head.digest, len(first.data), 0))) == DENIED


@pytest.mark.slow
@each_role
@each_ending
@pytest.mark.parametrize(
    "query",
    [Query(1, False, 2, LIST_ITEMS), Query(1, False, 0, changes_after(1), 10 * SECOND)],
    ids=["read_ahead", "watch"],
)
def test_waiting_query_is_denied_when_the_credential_ends(
    query: Query, role: str, ending: str
) -> None:
    shop = CredentialHarness(role, ending)
    shop.cluster.advance(EXPIRES_US - 200 * MS)  # A watch is held for only a second.
    responses = shop.till.send(query)
    assert responses == []
    shop.end_credential()
    admin = Caller(shop.leader, KEY)
    (opened,) = admin.send(OpenSession(3, "admin", 1))
    assert isinstance(opened, SessionOpened)
    admin.send(Request(opened.session, 1, 1, 1, calls.receive({"mug": 1}).encode()))
    assert outcome(responses) == DENIED


@pytest.mark.slow
@each_ending
def test_slow_query_is_denied_if_the_credential_ends_while_it_runs(
    ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = CredentialHarness("leader", ending)
    jobs: list[BackgroundJob] = []
    monkeypatch.setattr(shop.server, "_run_job", jobs.append)
    responses = shop.till.send(Query(1, False, 0, query_builders.digest().encode()))
    shop.end_credential()
    assert responses == []
    for job in jobs:
        job.finish(job.run(), shop.cluster.now)
    shop.cluster.run(100 * MS)
    assert outcome(responses) == DENIED


@pytest.mark.slow
def test_server_that_restarts_alone_denies_a_backup_if_the_credential_expired_meanwhile() -> None:
    shop = CredentialHarness("follower", "expired")
    for server in shop.cluster.servers:
        server.crash(keep_store=True)
    shop.cluster.run(3_600 * SECOND)
    shop.server.start()
    till = Caller(shop.server, shop.credential)
    assert outcome(till.send(SnapshotPull(b"", 0, 0))) == DENIED


@pytest.mark.slow
def test_follower_whose_clock_is_ahead_still_allows_a_backup() -> None:
    shop = CredentialHarness("follower", "expired")
    shop.server.crash(keep_store=True)
    shop.server.skew_us = 3_600 * SECOND
    shop.server.start()
    shop.cluster.until(lambda: shop.server.engine.node.leader is not None)
    till = Caller(shop.server, shop.credential)
    assert outcome(till.send(SnapshotPull(b"", 0, 0))) == "SnapshotPart"
