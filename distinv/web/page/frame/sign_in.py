"""The sign-in form, and the cookie that keeps a visitor's credential. `Site` checks it."""

from starlette.responses import RedirectResponse, Response

from distinv.credentials import CREDENTIAL_PREFIX, read_credential
from distinv.errors import ConfigError
from distinv.web.access import Access
from distinv.web.cookies import credential_cookie
from distinv.web.page.frame import chosen_location
from distinv.web.page.frame.visit import Visit
from distinv.wire.key_file import key_from_bytes
from distinv.wire.seal import KEY_BYTES

FORM_BYTES_MAX = 16 << 10
_STAY_S = 30 * 24 * 3600


async def show_form(access: Access, visit: Visit) -> Response:
    """Show the form that a QR code opens. page.js fills in the credential from the fragment."""
    return visit.render("frame/sign_in", replaced=_name_in_cookie(access, visit))


def _name_in_cookie(access: Access, visit: Visit) -> str:
    """Return the name under which the browser has signed in, or "". No server confirms it."""
    token = access.token_in(visit.request.cookies) or ""
    try:
        return read_credential(f"{CREDENTIAL_PREFIX}{token}".encode(), "the cookie").claims.name
    except ConfigError:
        return ""


def token_in_form(visit: Visit) -> str:
    text = visit.form.get("credential", "").replace("\0", "")  # The file may be in UTF-16.
    return "".join(text.rpartition(CREDENTIAL_PREFIX)[2].partition("#")[0].split())


def has_cluster_key(visit: Visit) -> bool:
    """Return whether the form has the text of a key file, instead of a credential."""
    content = visit.form.get("credential", "").lstrip("\ufeff\ufffd").encode()
    if len(content) == KEY_BYTES:  # Any text of this length would pass as a raw key.
        return False
    try:
        key_from_bytes(content)
    except ConfigError:
        return False
    return True


def reject_cluster_key(visit: Visit) -> Response:
    _ = visit.language
    cause = _("This file is a cluster key, which belongs on the servers only.")
    advice = _("Sign in with a credential file, which the command “distinv credential” creates.")
    return visit.render("frame/sign_in", 403, problem=f"{cause} {advice}")


async def remember(visit: Visit) -> Response:
    """Keep the form's credential in the browser, once a server has accepted it."""
    visit.work_at(visit.workplace or chosen_location.usual(visit))
    response = visit.redirect(visit.back())
    age_s = _STAY_S if "stay" in visit.form else None
    name = credential_cookie(visit.client, visit.request.cookies)
    visit.set_cookie(response, name, token_in_form(visit), age_s)
    return response


async def sign_out(access: Access, visit: Visit) -> Response:
    response = RedirectResponse(visit.plain_url("/"), 303)
    visit.set_cookie(response, access.cookie_name(visit.request.cookies), "", 0)
    return response
