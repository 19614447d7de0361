"""The answer to a request whose number the log has decided.

Invariant: a request gets a result only if its command has produced that result.

A healthy client never reuses a number, but one that is resumed from a memory snapshot does: it has
sold mugs as number 5, is reverted, and sells plates as number 5. Its session is then useless, so it
is told that the session has expired. It sends the plates again in a new session, or reports an
unknown outcome if an earlier attempt is unanswered.
"""

from distinv.wire.batch import command_hash
from distinv.wire.messages import Reply, Request, RequestNotAppended


def answer_to(
    request: Request, result: bytes, applied_hash: int | None
) -> Reply | RequestNotAppended:
    """Return the answer, given the result of the request's number and the hash kept with it."""
    # A cancellation has no hash, because it stands for whichever command had its number.
    sent_hash = command_hash(request.command)
    if sent_hash is not None and applied_hash is not None and sent_hash != applied_hash:
        return session_expired(request)
    return Reply(request.session, request.number, result)


def session_expired(request: Request) -> RequestNotAppended:
    """Return the rejection that makes a client continue in a new session."""
    return RequestNotAppended(
        request.session, request.number, request.copy, "session_expired", "", 0, None
    )
