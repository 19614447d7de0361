"""Cross-origin resource sharing (CORS) with the web applications that the operator has listed."""

import re
from collections.abc import Collection, Iterable
from functools import partial

from starlette.middleware.cors import CORSMiddleware
from starlette.routing import Match, Route
from starlette.types import ASGIApp, Receive, Scope, Send

from distinv.errors import ConfigError
from distinv.web.openapi import RESPONSE_HEADERS

_ORIGIN = re.compile(r"(https?)://([a-z0-9_.-]+|\[[0-9a-f:]+\])(?::([1-9][0-9]{0,4}))?/?")
_DEFAULT_PORTS = {"http": "80", "https": "443"}


def checked_origins(texts: Iterable[str]) -> frozenset[str]:
    """Return the origins as a browser spells them. Raises ConfigError."""
    origins = set()
    for text in texts:
        found = _ORIGIN.fullmatch(text.lower())
        if found is None:
            raise ConfigError(
                f"an allowed origin must look like https://shop.example or http://localhost:5173, "
                f"without a path or wildcard, not {text!r}"
            )
        scheme, host, port = found.groups()
        is_default = port in (None, _DEFAULT_PORTS[scheme])
        origins.add(f"{scheme}://{host}" if is_default else f"{scheme}://{host}:{port}")
    return frozenset(origins)


class SharedWithOrigins:
    """Middleware that lets scripts of `origins` call `routes`, but not the page or the metrics.

    A browser may send its cookies only to the paths in `with_cookies`.
    """

    def __init__(
        self,
        app: ASGIApp,
        origins: Collection[str],
        routes: Iterable[Route],
        with_cookies: Collection[str],
    ) -> None:
        shared = partial(
            CORSMiddleware,
            app,
            allow_origins=sorted(origins),
            allow_methods=["*"],
            allow_headers=["*"],
            expose_headers=[*RESPONSE_HEADERS],
        )
        self._app = app
        self._routes = [
            (each, shared(allow_credentials=each.path in with_cookies)) for each in routes
        ]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        matching = (app for route, app in self._routes if route.matches(scope)[0] is not Match.NONE)
        await next(matching, self._app)(scope, receive, send)
