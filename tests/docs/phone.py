"""A phone, run in a network namespace: it signs in, books three mugs, and captures its traffic.

The arguments are the page's address, a credential file, and the file for the captured frames.
"""

import http.cookiejar
import socket
import ssl
import sys
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlencode, urljoin
from urllib.request import HTTPCookieProcessor, HTTPSHandler, ProxyHandler, build_opener

from support.web.forms import forms_in


def main(address: str, credential: str, capture: str) -> None:
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # The phone's user accepts the warning.
    cookies = http.cookiejar.CookieJar()
    handlers = ProxyHandler({}), HTTPSHandler(context=context), HTTPCookieProcessor(cookies)
    browser = build_opener(*handlers)

    def load(url: str, **fields: str) -> tuple[str, dict[str, str]]:
        """Return the address at which a request ends, and the fields of the Scan form there."""
        with browser.open(url, urlencode(fields).encode() or None, timeout=60) as response:
            forms = forms_in(response.read().decode())
        return response.url, next((form.fields for form in forms if form.id == "draft"), {})

    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
        wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
        wire.bind(("eth0", socket.ETH_P_ALL))
        wire.setblocking(False)
        frames = []

        def read_wire() -> None:
            with suppress(BlockingIOError):
                while True:
                    frames.append(wire.recv(1 << 17))

        sign_in, _ = load(f"{address}/ui/sign-in")
        load(sign_in, credential=Path(credential).read_text().split()[-1], stay="on")
        read_wire()
        scan = urljoin(sign_in, "scan")
        _, fields = load(scan)
        for step in {"do": "kind receive"}, {"do": "add", "code": "MUG\nMUG\nMUG"}, {"do": "book"}:
            _, fields = load(scan, **fields | step)
            read_wire()
        load(address)  # An old bookmark must not reveal the new cookies.
        read_wire()
    Path(capture).write_bytes(b"".join(frames))


if __name__ == "__main__":
    main(*sys.argv[1:])
