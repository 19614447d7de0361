"""`distinv init`: permit one waiting server to found the cluster.

Invariant: at most one server gets the permission. Two that cannot reach each other would each found
a cluster. The next server is therefore asked only after a definite refusal.
"""

from distinv.api.arguments import Timeout
from distinv.client.client import InventoryClient
from distinv.entry import NodeId
from distinv.errors import InvalidRequest, OutcomeUnknown, PermissionDenied, Unavailable
from distinv.wire.messages import AdminRequest, Answer, QueryFailed

_UNCONFIRMED = (
    "A server was asked to create the cluster, but has not finished yet. Check its log, and "
    "`distinv status`. Do not run `distinv init` on another machine."
)


async def initialize(client: InventoryClient, timeout: Timeout) -> bool:
    """Create the client's cluster, and wait until it commits. Return False if it already exists.

    Raises:
        InvalidRequest: No server that answers may found a cluster, or one knows of its data.
        NoServer: No server answers.
        OutcomeUnknown: A server may have the permission, but the cluster does not commit yet.
        PermissionDenied: The client's credential lacks the right `operate`.
    """
    servers = await client.status(digest=False, timeout=timeout)
    if any(server.cluster_id or server.joins for server in servers):
        return False
    for server in servers:
        if server.existing_data:  # The servers on other machines would not refuse.
            raise InvalidRequest(f"On the machine of {server.name}, {server.existing_data}.")
    refusals = []
    try:
        # With this order, a repeated command asks the same server again.
        for server in sorted(servers, key=lambda server: server.node):
            reply = await _ask(client, NodeId(server.node), timeout)
            if isinstance(reply, Answer):
                await client.check_commits(timeout=timeout)
                return True
            if reply.reason == "permission_denied":
                raise PermissionDenied(reply.detail)
            refusals.append(f"{server.name}: {reply.detail}")
    except Unavailable as error:
        raise OutcomeUnknown(_UNCONFIRMED) from error
    raise InvalidRequest(f"No server can create the cluster. {'. '.join(refusals)}.")


async def _ask(client: InventoryClient, server: NodeId, timeout: Timeout) -> Answer | QueryFailed:
    def request_for(node: NodeId, number: int) -> AdminRequest | None:
        return AdminRequest(number, "init", 0) if node == server else None

    backend = client._backend
    driver = backend.require_driver()
    deadline = backend.deadline(timeout)
    ended = await driver.call(lambda now: driver.session.poll(request_for, now, deadline))
    reply: Answer | QueryFailed = ended.replies[0]
    return reply
