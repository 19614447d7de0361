"""The rights of the credential with which an import runs."""

from collections.abc import Iterable

from distinv._util.messages import Message
from distinv.credentials import Claims


def has_right(claims: Claims | None, right: str, locations: Iterable[str] = ()) -> bool:
    """Return whether a credential, if there is one, has a right at all of these locations."""
    if claims is None:
        return True
    return claims.may(right) and (not claims.locations or set(locations) <= set(claims.locations))


def lacking_right(claims: Claims, right: str) -> Message:
    """Return the text of `Claims.lacks` in a form that the page can translate."""
    return Message(
        "{holder} may not do this: it needs the {right!r} right, but its credential allows "
        "{rights}",
        holder=claims.name,
        right=right,
        rights=", ".join(claims.may_what) or Message("nothing"),
    )
