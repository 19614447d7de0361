"""`distinv credential --qr`: print a QR code with which a phone signs in to the live page."""

import shutil
import sys
from itertools import batched
from urllib.parse import urlsplit

from attrs import frozen

from distinv.cli.options import require_extra
from distinv.cli.output import sanitize, say, say_white_on_black
from distinv.credentials import CREDENTIAL_PREFIX, Credential, write_credential
from distinv.errors import ConfigError
from distinv.transport.resolve import is_loopback
from distinv.transport.sockets import canonical_host

_EXAMPLE = "the address that `distinv serve --web` prints, such as https://192.168.1.20:8443"
_WILDCARDS = ("0.0.0.0", "0", "::", "*")
_BLOCKS = "▀▄█"
_CHARACTERS = {(0, 0): " ", (255, 0): "▀", (0, 255): "▄", (255, 255): "█"}
"""The character for the brightness of two modules, one above the other."""


@frozen
class SignInCode:
    remarks: list[str]
    rows: list[str]

    def show(self) -> None:
        # The code comes last, so that no other text pushes it off the screen.
        say(*self.remarks)
        say_white_on_black(self.rows)
        width = len(self.rows[0])
        height = len(self.remarks) + len(self.rows) + 2  # The hint and the prompt take two lines.
        window = shutil.get_terminal_size()
        if sys.stdout.isatty() and (window.columns < width or window.lines < height):
            say(f"Enlarge the window to {width} columns and {height} lines to see all of it.")


def make_code(credential: Credential, url: str) -> SignInCode:
    """Return the code that opens the page at `url`. Raises ConfigError."""
    claims = credential.claims
    if not claims.may("read"):
        raise ConfigError("the live page requires the right 'read'; add it to --may")
    page = _page_address(url)
    token = write_credential(credential).rpartition(CREDENTIAL_PREFIX)[2].strip()
    # A browser does not send the fragment, so the credential reaches no log.
    rows = _draw(f"{page}/ui/sign-in#{token}")
    remarks = [
        f"Scan this code to sign in at {page}: {claims}.",
        "The code is the credential. It works until it is revoked or expires.",
        "This terminal and the phone's history keep it, so let nobody else see them.",
    ]
    host = urlsplit(page).hostname or ""
    if host == "localhost" or is_loopback(host):
        remarks.append(f"Other devices cannot open {host}. For a phone, pass {_EXAMPLE}.")
    return SignInCode(remarks, rows)


def _page_address(url: str) -> str:
    """Return the address of the page's root, without a final slash. Raises ConfigError."""
    invalid = ConfigError(f"invalid URL {url!r:.100} in --qr: expected {_EXAMPLE}")
    try:
        parts = urlsplit(url.strip())
        port = parts.port
    except ValueError:
        raise invalid from None
    if parts.scheme not in ("http", "https") or not parts.hostname or port == 0:
        raise invalid
    if " " in parts.netloc:
        raise invalid
    host = parts.hostname
    if canonical_host(host) in _WILDCARDS:
        raise ConfigError(f"a phone cannot open the wildcard address {host}; pass {_EXAMPLE}")
    # An address that was copied from a browser names a view, as in /stock/ui/scan?location=a.
    prefix = f"{parts.path}/".partition("/ui/")[0].rstrip("/")
    return f"{parts.scheme}://{parts.netloc}{prefix}"


def _draw(link: str) -> list[str]:
    """Return the rows of the code, in which a block is light and a space is dark."""
    require_extra("cli", "zxingcpp")
    from zxingcpp import BarcodeFormat, create_barcode

    if sanitize(_BLOCKS) != _BLOCKS:
        raise ConfigError(
            f"cannot print a QR code in the encoding {sys.stdout.encoding}; "
            "set PYTHONIOENCODING=utf-8"
        )
    try:
        code = create_barcode(link, BarcodeFormat.QRCode, ec_level="L")
    except ValueError:
        raise ConfigError("the URL and the credential are too long for a QR code") from None
    image = code.to_image()
    rows = list(batched(bytes(image), image.shape[1]))
    rows.append(rows[-1])  # A code has an odd number of rows, so its light border gets one more.
    return ["".join(_CHARACTERS[pair] for pair in zip(*both)) for both in batched(rows, 2)]
