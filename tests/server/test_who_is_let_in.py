"""Who is let in: at the server that a client talks to, before anything is in the log."""

from __future__ import annotations

from typing import Any

import pytest

from distinv.api import asks, calls
from distinv.config import Limits
from distinv.core.protocols import Holdout
from distinv.credentials import (
    SEEN,
    Claims,
    decode_claims,
    encode_claims,
    make_claims,
    revoked_names,
)
from distinv.entry import ORIGIN, Ballot, EntryKind, NodeId, make_entry
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import decode_command_untrusted
from distinv.server.admin import AdminRequests
from distinv.server.background_jobs import BackgroundJobs
from distinv.server.context import Situation
from distinv.server.front import EarlierClients, Front
from distinv.server.permissions import SECOND_US, Permissions
from distinv.wire.batch import (
    Agreement,
    LogCommand,
    OpenCommand,
    Revocation,
    SessionCommand,
    encode_batch,
)
from distinv.wire.messages import (
    AdminRequest,
    Answer,
    EndSession,
    NotTaken,
    OpenSession,
    Query,
    QueryFailed,
    Reply,
    Request,
    SessionOpened,
)

BOSS, TILL, THIEF, FOLLOWER = (NodeId(number) for number in (1, 7, 8, 30))
SELLER = make_claims("till-7", "sell")
SERVING = Situation(True, False, True, NodeId(1), None, protocol=2)
SHIP = calls.ship({"MUG": 1}).encode()
RECEIVE = calls.receive({"MUG": 1}).encode()


class Counter:
    """A serving leader's front, with the log behind it."""

    def __init__(self, limits: Limits | None = None, protocol: int = 2) -> None:
        limits = limits or Limits()
        self.time_us = SECOND_US
        self.machine = StateMachine(":memory:")
        permissions = Permissions(self.machine, lambda: self.time_us)
        jobs = BackgroundJobs(9)
        self.front = Front(self.machine, decode_command_untrusted, limits, jobs, permissions)
        self.front.situation = SERVING
        self.admin = AdminRequests(limits, permissions)
        self.last = ORIGIN
        self.apply(Agreement(protocol), OpenCommand(1, "boss"))
        self.boss = self.machine.session_of_nonce(1)
        self.front.heard(BOSS, 0)
        self.connect(TILL, SELLER)

    def connect(self, client: NodeId, claims: Claims) -> None:
        self.front.heard(client, 0, claims)

    def apply(self, *commands: LogCommand) -> None:
        entry = make_entry(
            self.last, Ballot(1, BOSS), self.time_us, EntryKind.COMMANDS, encode_batch([*commands])
        )
        self.last = entry.position
        self.front.on_applied(self.machine.apply(entry))
        self.admin.on_applied()

    def pass_through(self) -> list[LogCommand]:
        """What was submitted goes through the log."""
        commands = self.front.take_submissions()
        if commands:
            self.apply(*commands)
        return commands

    def open(self, client: NodeId, nonce: int, name: str = "whoever") -> int:
        self.front.on_open(client, OpenSession(nonce, name, 1))
        self.pass_through()
        (opened,) = self.said()
        assert isinstance(opened, SessionOpened)
        return opened.session

    def ask(self, client: NodeId, session: int, number: int, command: bytes, **more: Any) -> Any:
        """The answer; what was submitted when there is none."""
        self.front.on_request(client, Request(session, number, 1, 1, command, **more))
        said = self.said()
        return said[0] if said else self.front.take_submissions()

    def admin_request(self, client: NodeId, what: str, name: str = "") -> Any:
        wish = self.admin.on_request(client, AdminRequest(5, what, 0, name=name), SERVING)
        answers = [message for _, message in self.admin.take_messages()]
        return answers[0] if answers else wish

    def said(self) -> list[Any]:
        return [message for _, message in self.front.take_messages()]


def test_the_actor_is_the_credentials_name() -> None:
    shop = Counter()
    session = shop.open(TILL, 2, "boss")
    assert shop.machine.session_name(session) == "till-7"


def test_what_is_not_allowed_does_not_reach_the_log() -> None:
    shop = Counter()
    session = shop.open(TILL, 2)
    denied = shop.ask(TILL, session, 1, RECEIVE)
    assert isinstance(denied, NotTaken)
    assert denied.reason == "permission_denied"
    assert "needs the right 'receive'" in denied.detail
    assert len(shop.ask(TILL, session, 1, b"")) == 1, "its number may be filled"
    assert shop.ask(TILL, session, 2, SHIP) == [SessionCommand(session, 2, 1, SHIP)]


def test_a_session_is_its_owners() -> None:
    """Its numbers, its answers and its end: not even a gap of it may be filled by another."""
    shop = Counter()
    assert shop.boss is not None
    shop.apply(SessionCommand(shop.boss, 1, 1, SHIP))
    for number, command in ((1, SHIP), (2, SHIP), (2, b"")):
        denied = shop.ask(TILL, shop.boss, number, command)
        assert isinstance(denied, NotTaken)
        assert denied.detail == f"the session {shop.boss} is not one of till-7"
    shop.front.on_end(TILL, EndSession(shop.boss))
    assert shop.front.take_submissions() == []
    (denied,) = shop.said()
    assert (denied.session, denied.number, denied.reason) == (shop.boss, 0, "permission_denied")
    own = shop.open(TILL, 2)
    shop.front.on_end(TILL, EndSession(own))
    assert len(shop.front.take_submissions()) == 1


def test_a_session_may_be_opened_by_an_entry_that_is_not_applied_yet() -> None:
    """Whose it will be is not known: later. One that has expired is settled by the log."""
    shop = Counter()
    assert shop.ask(TILL, 99 << 12, 1, SHIP).reason == "overloaded"
    assert len(shop.ask(TILL, 1 << 11, 1, SHIP)) == 1


def test_a_follower_says_for_whom_it_passes_on() -> None:
    shop = Counter()
    shop.front.on_open(FOLLOWER, OpenSession(2, "boss", 1, claims=encode_claims(SELLER)))
    shop.pass_through()
    (opened,) = shop.said()
    assert shop.machine.session_name(opened.session) == "till-7"
    claims = encode_claims(SELLER)
    assert isinstance(shop.ask(FOLLOWER, opened.session, 1, RECEIVE, claims=claims), NotTaken)
    assert len(shop.ask(FOLLOWER, opened.session, 1, SHIP, claims=claims)) == 1
    boss = encode_claims(make_claims("boss", "office"))
    assert isinstance(shop.ask(TILL, opened.session, 2, RECEIVE, claims=boss), NotTaken), (
        "who has a credential cannot speak for others"
    )
    shop.front.situation = Situation(False, False, True, BOSS, None)
    shop.front.on_request(TILL, Request(opened.session, 2, 1, 1, SHIP, pass_on=True, claims=boss))
    ((leader, passed),) = shop.front.take_messages()
    assert leader == BOSS
    assert isinstance(passed, Request)
    assert decode_claims(passed.claims) == SELLER
    shop.front.permissions._protocol_of = lambda leader: 1
    shop.front.on_request(TILL, Request(opened.session, 2, 1, 1, SHIP, pass_on=True))
    (refused,) = shop.said()
    assert refused.reason == "not_leader", "an earlier release does not look at claims"


def test_questions() -> None:
    shop = Counter()
    question = Query(1, True, 0, asks.get_item("MUG").encode())
    assert shop.front.reads.denies_query(TILL, question)
    (denied,) = shop.said()
    assert isinstance(denied, QueryFailed)
    assert denied.reason == "permission_denied"
    assert not shop.front.reads.denies_query(BOSS, question)
    shop.connect(THIEF, make_claims("reader", "read"))
    assert not shop.front.reads.denies_query(THIEF, question)


def test_a_credential_ends_by_the_time_in_the_log() -> None:
    shop = Counter()
    shop.connect(THIEF, Claims("till-8", 0b11, expires_s=100))
    session = shop.open(THIEF, 2)
    shop.time_us = 100 * SECOND_US - 1
    assert len(shop.ask(THIEF, session, 1, SHIP)) == 1
    shop.time_us += 1
    denied = shop.ask(THIEF, session, 2, SHIP)
    assert "the credential of till-8 has expired, on 1970-01-01 at 00:01 UTC" in denied.detail
    assert "by the servers' clocks it is 1970-01-01 at" in denied.detail
    assert len(shop.ask(THIEF, session, 2, b"")) == 1, "what it has begun may end"


# --- revoked names ----------------------------------------------------------------------------


def test_nothing_of_a_revoked_name_is_behind_its_revocation() -> None:
    shop = Counter()
    session = shop.open(TILL, 2)
    assert len(shop.ask(TILL, session, 1, SHIP)) == 1
    revocation = shop.admin_request(BOSS, "revoke", "till-7")
    assert revocation == Revocation("till-7", True, "")
    for _ in range(2):  # while the revocation is under way, and once it is applied
        denied = shop.ask(TILL, session, 2, SHIP)
        assert denied.detail.startswith("till-7 was revoked")
        shop.front.on_open(TILL, OpenSession(3, "till-7", 1))
        assert shop.said()[0].reason == "permission_denied"
        assert shop.front.reads.denies_query(TILL, Query(1, True, 0, asks.resolve("x").encode()))
        assert shop.said()[0].reason == "permission_denied"
        shop.apply(revocation)
    assert [message for _, message in shop.admin.take_messages()] == [Answer(5, SEEN)]
    assert shop.ask(TILL, session, 2, b"").reason == "session_expired"
    assert shop.admin_request(BOSS, "revoke", "till-7") == Answer(5, SEEN), "also by a later leader"


def test_whoever_signs_by_a_revoked_name_is_refused() -> None:
    """With the cluster key one may choose a name, but not that one."""
    shop = Counter()
    assert shop.boss is not None
    shop.apply(shop.admin_request(BOSS, "revoke", "boss"))
    shop.admin.take_messages()
    assert shop.ask(BOSS, shop.boss, 1, SHIP).reason == "permission_denied"
    assert shop.machine.session_name(shop.open(BOSS, 3, "manager")) == "manager"
    (name,) = revoked_names(shop.admin_request(BOSS, "revoked").result)
    assert name.name == "boss"
    shop.apply(shop.admin_request(BOSS, "allow", "boss"))
    assert shop.machine.session_name(shop.open(BOSS, 4, "boss")) == "boss"


def test_what_was_done_before_is_still_answered() -> None:
    """The reply was lost; the sale was made."""
    shop = Counter()
    session = shop.open(TILL, 2)
    shop.apply(SessionCommand(session, 1, 1, SHIP))
    shop.said()
    shop.apply(shop.admin_request(BOSS, "revoke", "till-7"))
    assert isinstance(shop.ask(TILL, session, 1, SHIP), Reply)


def test_of_two_opposite_wishes_one_waits() -> None:
    """It was told that the name was revoked, and then that was taken back."""
    shop = Counter()
    first = shop.admin_request(BOSS, "revoke", "till-7")
    assert shop.admin_request(BOSS, "revoke", "till-7") is None, "once is enough"
    assert shop.admin_request(BOSS, "allow", "till-7").reason == "not_yet"
    shop.apply(first)
    assert [message for _, message in shop.admin.take_messages()] == [Answer(5, SEEN)] * 2
    shop.admin_request(BOSS, "allow", "till-7")
    assert shop.admin_request(BOSS, "revoke", "till-7").reason == "not_yet"


def test_who_waits_for_news_is_told_nothing_once_it_is_revoked() -> None:
    shop = Counter()
    shop.connect(THIEF, make_claims("reader", "read"))
    shop.apply(shop.admin_request(BOSS, "revoke", "reader"))
    query = Query(1, False, 0, asks.history((0, 0), 9).encode(), 9)
    shop.front.reads.tell([(THIEF, query, shop.front.holders[THIEF])])
    (denied,) = shop.said()
    assert denied.reason == "permission_denied"


def test_an_earlier_client_hears_of_a_reason_that_it_knows() -> None:
    """It asked again until its time was over."""
    shop = Counter()
    denied = NotTaken(1, 1, 1, "permission_denied", "boss was revoked", 0, None)
    for protocol, reason in ((1, "invalid_request"), (2, "permission_denied")):
        found = EarlierClients(lambda client, at=protocol: at).fit(BOSS, denied, shop.machine)
        assert found.reason == reason


def test_a_revocation_that_was_not_appended_holds_nobody_back() -> None:
    shop = Counter()
    session = shop.open(TILL, 2)
    shop.admin_request(BOSS, "revoke", "till-7")
    shop.admin.on_not_appended(["till-8"], SERVING)
    assert shop.admin.take_messages() == []
    shop.admin.on_not_appended(["till-7"], SERVING)
    (failed,) = [message for _, message in shop.admin.take_messages()]
    assert failed.reason == "no_leader"
    assert len(shop.ask(TILL, session, 1, SHIP)) == 1


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("", "a name is missing"),
        ("x", "1 names are revoked already: change the cluster key"),
    ],
)
def test_revocations_that_cannot_be(name: str, words: str) -> None:
    shop = Counter(Limits(revoked_max=1))
    shop.apply(Revocation("till-1", True, ""))
    failed = shop.admin_request(BOSS, "revoke", name)
    assert isinstance(failed, QueryFailed)
    assert words in failed.detail


def test_names_are_revoked_while_a_server_is_down() -> None:
    """What that one speaks is not known then; but the log tells that all have known it once."""
    shop, order = Counter(), AdminRequest(5, "revoke", 0, name="till-7")
    alone = Situation(True, False, True, BOSS, None, protocol=1)
    assert shop.admin.on_request(BOSS, order, alone) == Revocation("till-7", True, "")
    earlier = Counter(protocol=1)
    assert earlier.admin.on_request(BOSS, order, alone) is None
    ((_, failed),) = earlier.admin.take_messages()
    assert isinstance(failed, QueryFailed)
    assert "upgrade all servers first" in failed.detail


def test_orders_about_the_cluster_need_a_right() -> None:
    shop = Counter()
    for what in ("transfer", "remove", "revoke", "revoked"):
        denied = shop.admin_request(TILL, what, "boss")
        assert denied.reason == "permission_denied"
        assert "needs the right 'operate'" in denied.detail
    assert decode_claims(shop.admin_request(TILL, "whoami").result) == SELLER
    assert shop.admin_request(BOSS, "whoami") == Answer(5, b"")
    shop.connect(THIEF, make_claims("operator", "operate"))
    assert shop.admin_request(THIEF, "revoke", "till-7") == Revocation("till-7", True, "operator")


# --- what changes while somebody waits ------------------------------------------------------------


def ask_ahead(shop: Counter, *, linearizable: bool) -> None:
    """The thief asks for what is not there yet."""
    question = asks.get_item("MUG").encode()
    query = Query(1, linearizable, 0 if linearizable else shop.machine.seq + 1, question)
    assert not shop.front.reads.denies_query(THIEF, query)
    shop.front.reads.on_query(THIEF, query)
    assert shop.said() == []


@pytest.mark.parametrize("linearizable", [True, False])
def test_a_read_is_judged_when_it_is_answered(linearizable: bool) -> None:
    shop = Counter()
    shop.connect(THIEF, make_claims("reader", "read"))
    ask_ahead(shop, linearizable=linearizable)
    shop.apply(Revocation("reader", True, ""), SessionCommand(shop.boss, 1, 1, SHIP))
    shop.front.reads.on_ready(shop.front.reads.take_tickets(), shop.machine.position.index)
    assert [message.reason for message in shop.said()] == ["permission_denied"]


def test_so_is_one_of_an_expired_credential_whose_client_is_forgotten() -> None:
    shop = Counter()
    shop.connect(THIEF, Claims("reader", 1, expires_s=100))
    ask_ahead(shop, linearizable=True)
    shop.front.forget_silent(1)
    shop.time_us = 10_000 * SECOND_US
    shop.front.reads.on_ready(shop.front.reads.take_tickets(), shop.machine.position.index)
    assert [message.reason for message in shop.said()] == ["permission_denied"]


def test_nobody_ends_a_session_that_is_just_being_opened() -> None:
    shop = Counter()
    shop.connect(THIEF, make_claims("reader", "read"))
    shop.front.on_open(BOSS, OpenSession(77, "boss", 1))
    shop.front.on_end(THIEF, EndSession((shop.last.index + 1) << 12))
    shop.apply(*shop.front.take_submissions())
    assert shop.machine.session_of_nonce(77) is not None


def test_who_follows_leaves_it_to_the_leader() -> None:
    """The name is allowed again, and this follower has not applied that yet."""
    shop = Counter()
    shop.apply(Revocation("till-7", True, ""))
    shop.front.situation = Situation(False, False, True, BOSS, None)
    shop.front.on_request(TILL, Request(99 << 12, 1, 1, 1, SHIP))
    shop.front.on_request(TILL, Request(99 << 12, 2, 1, 1, b""))
    shop.front.on_open(TILL, OpenSession(9, "", 1))
    assert {message.reason for message in shop.said()} == {"not_leader"}


def test_claims_of_a_later_release_allow_nothing() -> None:
    shop = Counter()
    session = shop.open(BOSS, 2)
    said = shop.ask(FOLLOWER, session, 1, RECEIVE, claims=b"of a later release")
    assert said.reason == "permission_denied"


def test_a_name_that_nobody_can_have_is_not_revoked() -> None:
    """Hundreds of them made the list too long to be answered."""
    shop = Counter()
    assert "so long a name" in shop.admin_request(BOSS, "revoke", "é" * 256).detail


def test_nobody_gets_the_answer_of_a_session_to_be() -> None:
    """At a follower that is behind: the number of the next session is easily guessed."""
    shop = Counter()
    shop.front.situation = Situation(False, False, True, FOLLOWER, None)
    ahead = (shop.last.index + 1) << 12
    asked = shop.ask(TILL, ahead, 1, SHIP, pass_on=True)
    assert asked.reason == "not_leader"
    shop.apply(OpenCommand(99, "office"), SessionCommand(ahead, 1, 1, RECEIVE))
    assert shop.machine.session_name(ahead) == "office"
    assert shop.said() == []


def test_revoke_is_retried_while_a_server_is_about_to_state_its_protocol() -> None:
    shop = Counter(protocol=1)
    waiting = Situation(True, False, True, BOSS, None, holdouts=(Holdout("s3", 0, True),))
    assert shop.admin.on_request(BOSS, AdminRequest(5, "revoke", 0, name="till-7"), waiting) is None
    ((_, failed),) = shop.admin.take_messages()
    assert isinstance(failed, QueryFailed)
    assert failed.reason == "not_yet"
