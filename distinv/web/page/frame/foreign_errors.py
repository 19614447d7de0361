"""Descriptions of errors whose own text exists only in English.

The operating system's errors are such, and so are those that a server sends as finished sentences.
An English page shows their own text, which has more details.
"""

import errno

from distinv import errors
from distinv.credentials import Claims
from distinv.http_errors import detail_of
from distinv.web.page.frame.language import Language
from distinv.web.problems import RequestError


def describe_error(_: Language, error: errors.DistinvError, claims: Claims | None) -> str:
    """Describe an error that has no translation. `claims` are those of the visitor."""
    detail = detail_of(error)
    is_from_the_page = str(error) in _.texts.values()
    if _.is_english or is_from_the_page:
        return detail
    summary = _("The request has failed.")
    match error:
        case errors.PermissionDenied():
            return _describe_denial(_, claims)
        case errors.VersionMismatch():
            summary = _("This needs a newer release of distinv on every server.")
        case errors.StorageError():
            summary = _("The server cannot read or write its data.")
        case errors.Refused():
            summary = _("The request was refused.")
    return _("{summary} Message for your administrator: {detail}", summary=summary, detail=detail)


def _describe_denial(_: Language, claims: Claims | None) -> str:
    sentences = [_("Your sign-in does not allow this.")]
    if claims is None:
        return sentences[0]
    if claims.locations:
        sentences.append(_("It can book only at {names}.", names=", ".join(claims.locations)))
    sentences.append(_("Its rights are: {rights}.", rights=", ".join(claims.may_what)))
    return " ".join(sentences)


def describe_errno(_: Language, number: int | None) -> str:
    """Return the cause of a failed file operation, or "" unless it is a common one."""
    match number:
        case errno.ENOSPC | errno.EDQUOT:
            return _("the disk is too full")
        case errno.ENOENT | errno.ENOTDIR | errno.EEXIST:
            return _("the folder does not exist, or its disk is not connected")
        case errno.ENODEV:
            return _("the disk is not connected")
        case errno.EACCES | errno.EPERM | errno.EROFS:
            return _("the server may not write to the folder")
        case errno.EIO:
            return _("the disk has failed")
    return ""


def cannot_store(_: Language, error: OSError) -> RequestError:
    cause = error.strerror
    if not _.is_english:
        cause = describe_errno(_, error.errno) or cause
    text = _("The server cannot write a temporary file: {cause}.", cause=cause)
    return RequestError(507, "cannot_store", text)
