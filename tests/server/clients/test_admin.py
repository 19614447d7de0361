"""Admin requests: dispatch to the core, pending requests and replies."""

import pytest
from support.server.partial_context import partial_context

from distinv.config import Limits
from distinv.core import events
from distinv.entry import NodeId
from distinv.server.admin.requests import AdminRequests
from distinv.server.clients.permissions import Permissions
from distinv.server.context import LeadershipView
from distinv.wire.messages import AdminRequest, Answer, QueryFailed

ANNE, BERT = NodeId(1), NodeId(2)
"""Client ids."""
SERVER = NodeId(30)
LEADS = LeadershipView(True, False, True, SERVER, None)
ADDRESS = ("10.0.0.4", 4747)
FOLLOWS = LeadershipView(False, False, True, NodeId(31), ADDRESS)
ALONE = LeadershipView(False, False, True, None, None)


@pytest.fixture
def admin() -> AdminRequests:
    context = partial_context(limits=Limits(servers_max=2), view=LEADS)
    return AdminRequests(context, Permissions(context))


@pytest.mark.parametrize(
    ("what", "event"),
    [
        ("promote", events.VoteChange(1, SERVER, True, confirmed=False)),
        ("remove", events.VoteChange(1, SERVER, False, confirmed=False)),
        ("leave", events.VoteChange(1, SERVER, False, True, confirmed=False)),
        ("transfer", events.TransferLeadership(SERVER, 1)),
    ],
)
def test_leader_passes_admin_request_to_core(
    admin: AdminRequests, what: str, event: events.Event
) -> None:
    assert admin.on_request(ANNE, AdminRequest(7, what, SERVER)) == event
    assert admin.take_messages() == []
    admin.on_answered(events.AdminResult(1, True, ""))
    assert admin.take_messages() == [(ANNE, Answer(7, b""))]
    assert admin.take_messages() == []


def test_transfer_without_target_lets_core_choose(admin: AdminRequests) -> None:
    assert admin.on_request(ANNE, AdminRequest(7, "transfer", 0)) == events.TransferLeadership(
        None, 1
    )


@pytest.mark.parametrize(
    ("situation", "failed"),
    [
        (FOLLOWS, QueryFailed(7, "not_leader", "not_leader", 31, ADDRESS)),
        (ALONE, QueryFailed(7, "no_leader", "no_leader", 0, None)),
    ],
)
def test_non_leader_redirects_admin_request(
    admin: AdminRequests, situation: LeadershipView, failed: QueryFailed
) -> None:
    admin._context.view = situation
    assert admin.on_request(ANNE, AdminRequest(7, "promote", SERVER)) is None
    assert admin.take_messages() == [(ANNE, failed)]


@pytest.mark.parametrize(
    ("detail", "reason"),
    [
        ("not_yet", "not_yet"),
        ("no_leader", "no_leader"),
        ("overloaded", "overloaded"),
        ("there are already 5 voters", "invalid_request"),
    ],
)
def test_temporary_rejection_keeps_its_retry_reason(
    admin: AdminRequests, detail: str, reason: str
) -> None:
    admin.on_request(ANNE, AdminRequest(7, "promote", SERVER))
    admin.on_answered(events.AdminResult(1, False, detail))
    assert admin.take_messages() == [(ANNE, QueryFailed(7, reason, detail, SERVER, None))]


def test_unknown_server_gets_a_readable_error(admin: AdminRequests) -> None:
    admin.on_request(ANNE, AdminRequest(7, "promote", 99))
    admin.on_answered(events.AdminResult(1, False, "unknown_server"))
    words = "the leader does not know this server; `distinv status` lists the servers"
    refused = QueryFailed(7, "unknown_server", words, SERVER, None)
    assert admin.take_messages() == [(ANNE, refused)]


def test_pending_admin_requests_are_bounded(admin: AdminRequests) -> None:
    for number in (1, 2, 3):
        admin.on_request(ANNE, AdminRequest(number, "promote", SERVER))
    refused = QueryFailed(3, "overloaded", "overloaded", SERVER, None)
    assert admin.take_messages() == [(ANNE, refused)]
    admin.on_answered(events.AdminResult(1, True, ""))
    assert admin.on_request(BERT, AdminRequest(4, "promote", SERVER)) is not None
    admin.on_answered(events.AdminResult(3, True, ""))
    assert admin.take_messages() == [(ANNE, Answer(1, b"")), (BERT, Answer(4, b""))]


def test_unknown_admin_request_gets_a_readable_error(admin: AdminRequests) -> None:
    assert admin.on_request(ANNE, AdminRequest(7, "rule the world for ever", SERVER)) is None
    detail = "unknown admin request 'rule the world for e'"
    failed = QueryFailed(7, "invalid_request", detail, SERVER, None)
    assert admin.take_messages() == [(ANNE, failed)]


def test_core_reply_without_pending_request_is_ignored(admin: AdminRequests) -> None:
    admin.on_answered(events.AdminResult(9, True, ""))
    assert admin.take_messages() == []
