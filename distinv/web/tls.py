"""Serving other devices only over TLS, on a second port beside the plain one."""

import asyncio
import socket
import ssl
from functools import partial

import uvicorn
from attrs import frozen
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from distinv._util.hosts import format_address
from distinv.client.client import InventoryClient
from distinv.transport.resolve import is_loopback
from distinv.transport.sockets import canonical_host
from distinv.web.cookies import credential_cookie
from distinv.web.guards import name_in
from distinv.web.problems import RequestError, error_response
from distinv.web.protocol import HEAD_TIMEOUT_S, HttpProtocol

_MONITORING_PATHS = "/healthz", "/readyz", "/metrics"


class Server(uvicorn.Server):
    """uvicorn's server, which by itself uses TLS on either all of its sockets or none."""

    tls: tuple[socket.socket, ssl.SSLContext] | None = None

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        await super().startup(sockets)
        if self.tls is not None:
            listening, context = self.tls
            server = await asyncio.get_running_loop().create_server(
                partial(HttpProtocol, self.config, self.server_state, self.lifespan.state),
                sock=listening,
                backlog=self.config.backlog,
                ssl=context,
                ssl_handshake_timeout=HEAD_TIMEOUT_S,
            )
            self.servers.append(server)


@frozen
class HttpsOnly:
    """Middleware that sends plain requests to the TLS port, unless they come from loopback."""

    app: ASGIApp
    client: InventoryClient
    prefix: str
    tls_port: int
    hosts: list[str]
    """The hosts of the certificate. A redirect follows the Host header only to one of these."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        app = self.app
        if scope["type"] == "http" and scope["scheme"] != "https":
            is_local = scope["client"] is not None and is_loopback(scope["client"][0])
            path = scope["path"]
            if path.startswith(f"{self.prefix}/") or path == self.prefix:
                path = path.removeprefix(self.prefix)
            if not is_local and path not in _MONITORING_PATHS:
                app = self._send_away(Request(scope), path)
        await app(scope, receive, send)

    def _send_away(self, request: Request, path: str) -> Response:
        host = name_in(f"//{request.headers.get('host', '')}")
        if host is None or host not in self.hosts:
            host = canonical_host(request.scope["server"][0]).partition("%")[0]
        origin = f"https://{format_address((host, self.tls_port))}"
        is_page = path in ("", "/", "/ui") or path.startswith("/ui/")
        # A program that followed a redirect would keep sending its credential in clear text.
        if is_page and request.method in ("GET", "HEAD") and "authorization" not in request.headers:
            # The browser adds the fragment, in which a QR code has its credential.
            target = (request.scope["raw_path"] + b"?" + request.scope["query_string"]).rstrip(b"?")
            response: Response = RedirectResponse(origin + target.decode("latin-1"))
        else:
            detail = f"Other devices must use HTTPS. Send this request to {origin}{self.prefix}."
            response = error_response(RequestError(403, "https_required", detail))
        cookie = credential_cookie(self.client, request.cookies)
        if cookie in request.cookies:  # It lacks `Secure`, or the browser would not have sent it.
            response.delete_cookie(cookie, path=f"{self.prefix}/")
        return response
