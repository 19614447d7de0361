"""The errors of calls that were pending when their client was closed or failed.

Such a call ends as if its deadline had passed. That gives its error the right class, which says
whether a command may have been applied. Only the text must be replaced.
"""

from distinv._util.messages import Message, default_text, set_text, text_of
from distinv.errors import DistinvError, OutcomeUnknown

_MARK = "_stop_cause"


def name_stop_cause(error: DistinvError, cause: str) -> None:
    """Make an error say why the client stopped, instead of blaming the servers."""
    text = f"This call was interrupted, because {cause}."
    if isinstance(error, OutcomeUnknown) and error.idempotency_key is None:
        text += " The request may have taken effect. It is safe to send it again."
    elif not error.retryable:  # An unknown outcome or a wrong key also concerns the next client.
        advice = text_of(error)
        if advice == default_text(type(error)):
            advice = Message(advice)  # The command line and HTTP put it in their own terms.
        text = Message("{text} {advice}", text=text, advice=advice)
    set_text(error, text)
    vars(error)[_MARK] = cause


def with_stop_cause(error: DistinvError, original: BaseException) -> DistinvError:
    """Return `error`, which replaces `original`, and names the same cause if the client stopped."""
    if cause := stop_cause_of(original):
        name_stop_cause(error, cause)
    return error


def stop_cause_of(error: BaseException | None) -> str | None:
    """Return why the client stopped, if that led to this error."""
    if error is None:
        return None
    return vars(error).get(_MARK) or stop_cause_of(error.__cause__)
