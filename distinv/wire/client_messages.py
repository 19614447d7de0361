"""The messages between clients and servers. See `messages.py` for the rules of all messages."""

from typing import Annotated

import msgspec
from msgspec import Meta

from distinv._util.field_types import HASH_BYTES, AddressField, Number, Text
from distinv.entry import Ballot
from distinv.wire.mark import EncodedMark
from distinv.wire.message_base import MANY, BaseMessage

# --- sessions and commands (ordered) ------------------------------------------------------------


class OpenSession(BaseMessage, frozen=True, tag=50):
    """Opens a session. A retry with the same nonce gets the same session, if it is still open."""

    nonce: Number
    name: Text
    copy: Number
    pass_on: bool = False
    """Whether a follower should forward this request to the leader. See `Request.pass_on`."""
    claims: bytes = b""
    """The client's permissions, if a follower forwarded this request. See `Request.claims`."""


class SessionOpened(BaseMessage, frozen=True, tag=51):
    nonce: Number
    session: Number
    mark: EncodedMark = b""
    """History mark that shows how far the server has applied the log. See `Reply.mark`."""


class Request(BaseMessage, frozen=True, tag=52):
    """Submits command `number` of a session. `copy` counts the attempts to send this command."""

    session: Number
    number: Number
    copy: Number
    lowest: Number
    """The lowest command number still awaiting a reply. Earlier results can be discarded."""
    command: bytes
    """An encoded inventory command, or empty if the command was cancelled."""
    pass_on: bool = False
    """Asks a follower to forward the request, because the client cannot reach the leader.

    A follower that cannot forward the request rejects it.
    """
    claims: bytes = b""
    """In a forwarded request, the client's encoded `distinv.credentials.Claims`.

    Empty if the client has the cluster key.
    """
    trace: Annotated[bytes, Meta(max_length=64)] = b""
    """The caller's trace context, for observers. It never enters the log."""
    key: Annotated[bytes, Meta(max_length=HASH_BYTES)] = b""
    """Fingerprint of the client's cluster key. Set only when a follower forwards the request.

    The leader uses it to reject keys that have just been dropped.
    """
    unused: bool = False
    """No new field may take this position: release 3.0 rejects a command in which it is true."""
    is_of_release_3: bool = False
    """In a forwarded request, whether the client speaks only protocol 11."""


class Reply(BaseMessage, frozen=True, tag=53):
    session: Number
    number: Number
    result: bytes
    """An encoded `distinv.inventory.protocol.outcomes.Outcome`."""
    mark: EncodedMark = b""
    """History mark that shows how far the server has applied the log.

    Empty if the server has already sent the same mark.
    """


BUNDLE_BYTES = 8 << 10
"""Maximum size of a bundle. It is small, because the receiver cannot start on a partial one."""
_BUNDLED = Meta(max_length=BUNDLE_BYTES // 4)  # No message is shorter than four bytes.


class Requests(BaseMessage, frozen=True, tag=74):
    """A bundle of consecutive requests, which means the same as sending them one by one."""

    requests: Annotated[tuple[Request, ...], _BUNDLED]


class Replies(BaseMessage, frozen=True, tag=75):
    """A bundle of consecutive replies, which means the same as sending them one by one."""

    replies: Annotated[tuple[Reply, ...], _BUNDLED]


class RequestNotAppended(BaseMessage, frozen=True, tag=54):
    """Tells a client that one attempt to submit a command has definitely not entered the log.

    If the rejected request was an `OpenSession`, `session` is 0.
    """

    session: Number
    number: Number
    """The command number, or the nonce of an `OpenSession`."""
    copy: Number
    reason: Text
    """The reason code, which is one of:

    - no_leader or not_leader
    - no_quorum: too few servers can reach each other
    - overloaded, gap or session_expired
    - invalid_request or permission_denied
    - version_mismatch: not all servers support the command
    - store_damaged: the command needs damaged rows, and no server is intact (protocol 4)
    - duplicate_cluster: a newly restored cluster hears another cluster of its name
    """
    detail: Text
    leader: Number
    leader_address: AddressField | None


class EndSession(BaseMessage, frozen=True, tag=63):
    """Asks the cluster to close a session. Ordered.

    Once the request is committed, no further command of the session is applied.
    """

    session: Number
    pass_on: bool = False
    """Whether a follower should forward this request to the leader. See `Request.pass_on`."""
    claims: bytes = b""
    """The client's permissions, if a follower forwarded this request. See `Request.claims`."""


class SessionEnded(BaseMessage, frozen=True, tag=64):
    """Confirms that a session is closed, so its pending commands will never be applied. Ordered."""

    session: Number


# --- queries ------------------------------------------------------------------------------------


class Query(BaseMessage, frozen=True, tag=55):
    number: Number
    linearizable: bool
    min_seq: Number
    query: bytes
    patience_us: Number = 0
    """Long-poll timeout: the server may delay its reply this long if there is nothing new."""


class Answer(BaseMessage, frozen=True, tag=56):
    number: Number
    result: bytes
    mark: EncodedMark = b""
    """How far the server has applied the log. See `Reply.mark`."""


class ShortQuery(Query, frozen=True, tag=85):
    """A `Query` that bypasses the link. Unless it is answered soon, a `Query` repeats it."""


class ShortAnswer(Answer, frozen=True, tag=86):
    """The answer to a `ShortQuery`. It bypasses the link too, and always has a mark.

    A failure, and a result of more than `SHORT_BYTES_MAX` bytes, are sent as for any `Query`.
    """


SHORT_BYTES_MAX = 384
"""Size of the largest query or result that bypasses the link. It suits the smallest MTU."""


class WitnessQuery(BaseMessage, frozen=True, tag=88):
    """A linearizable short read that a client sends to a follower, for the leader to answer."""

    leader: Number
    leader_boot: Number
    """The leader's process that has passed the client's history check. No other may answer."""
    number: Number
    min_seq: Number
    query: Annotated[bytes, Meta(max_length=SHORT_BYTES_MAX)]


class WitnessedQuery(BaseMessage, frozen=True, tag=89):
    """When a client's read reached the sender, the sender had promised no ballot above this one."""

    ballot: Ballot
    client: Number
    read: WitnessQuery


IN_PROGRESS = "in_progress"
"""The reason in a `QueryFailed` that is no failure: the server is working, and will answer."""


class QueryFailed(BaseMessage, frozen=True, tag=57):
    number: Number
    reason: Text
    detail: Text
    leader: Number
    leader_address: AddressField | None


class HistoryQuery(BaseMessage, frozen=True, tag=72):
    """Asks whether the server's history includes the point that `mark` identifies.

    If the server cannot tell, it replies with a `QueryFailed` whose number is 0.
    """

    mark: EncodedMark
    server: Number
    """Id of the last server that confirmed `mark`."""
    session: Number
    nonce: Number
    """The nonce from the client's `OpenSession`.

    It distinguishes two sessions that have the same id, which is possible in protocol 2.
    """
    answered: Number
    """The client has received replies to all commands up to this number."""


class HistoryAnswer(BaseMessage, frozen=True, tag=73):
    mark: EncodedMark
    held: bool


# --- choosing a server --------------------------------------------------------------------------


class ServerInfo(msgspec.Struct, frozen=True, array_like=True):
    node: Number
    name: Text
    address: AddressField | None
    role: Text
    """The server's role, such as "leader", "follower", "learner" or "unreachable"."""
    index: Number
    """The last log index that the server is known to have stored durably."""
    votes: bool
    """Whether the server is in the latest voter set, even if it is unreachable."""
    lag: Number | None = None
    """Number of committed entries that the server has not yet confirmed storing. None if
    unknown.
    """
    no_quorum_us: Number | None = None
    """Time for which the server has had no leader: 0 if it has one, None if unknown."""
    suspect: bool = False
    """Whether the server's store is damaged, outvoted or disputed."""
    abstains: bool = False
    """Whether the server is a learner that is not promoted automatically."""


class Servers(BaseMessage, frozen=True, tag=58):
    """The server list, pushed after every change.

    The leader sends it to the other servers, and each server sends it to its clients.
    """

    leader: Number
    ballot: Ballot
    servers: Annotated[tuple[ServerInfo, ...], MANY]
    namesakes: Annotated[tuple[ServerInfo, ...], MANY] = ()
    """Servers of other clusters of this name that have a leader and data."""


class Ping(BaseMessage, frozen=True, tag=59):
    """A liveness check. Unordered."""

    number: Number


BUSY_PONG = 0
"""The number of the pongs that a leader sends unasked during a long turn. Pings count from 1."""


class Pong(BaseMessage, frozen=True, tag=60):
    """The reply to a `Ping`. If it names no leader, clients switch to another server. Unordered."""

    number: Number
    leader: Number
    leader_address: AddressField | None
    no_quorum_us: Number = 0
    """How long the server has been without a leader, or 0 if it has one."""


class Goodbye(BaseMessage, frozen=True, tag=80):
    """Tells a server to stop sending, as the client is closing. Unordered."""
