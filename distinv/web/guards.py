"""What every request has to pass, of the API and of the page: limits, and where it comes from.

A browser sends requests for any page that it shows, also to addresses that only this machine
reaches. So a request without a bearer token may change nothing unless it comes from a page of this
application, or from no page at all; and its Host has to be one that was named.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from urllib.parse import urlsplit

from attrs import frozen
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Scope

from distinv.web.access import WHO
from distinv.web.conditions import answer_query, for_query
from distinv.web.problems import Refused, busy, refusal

Headers = Mapping[str, str]

_PROXY_HEADERS = (
    *("forwarded", "x-forwarded", "x-original-", "x-real-ip", "via", "x-scheme", "x-varnish"),
    *("client-ip", "x-client-ip", "true-client-ip", "x-cluster-client-ip", "x-proxyuser-ip"),
    *("cdn-loop", "cf-connecting-ip", "fastly-client-ip", "x-envoy-", "tailscale-"),
)
"""Prefixes of the header names that proxies add."""


def headers_of(scope: Scope) -> Headers:
    """Return the first value of each header, and all values of a condition, as one list.

    Starlette's own class searches the list for every name.
    """
    fields = scope["headers"]
    headers = {name.decode("latin-1"): text.decode("latin-1") for name, text in fields[::-1]}
    if len(headers) < len(fields):
        for listed in headers.keys() & {"if-match", "if-none-match"}:
            values = [text for name, text in fields if name == listed.encode()]
            headers[listed] = b",".join(values).decode("latin-1")
    return headers


def open_route(path: str, answer: Callable[[Request], Awaitable[Response]]) -> Route:
    """Return a route that needs no credential."""

    async def endpoint(request: Request) -> Response:
        try:
            return answer_query(for_query(headers_of(request.scope)), await answer(request))
        except Refused as refused:
            return refusal(refused)

    return Route(path, endpoint)


class Room:
    """A context for so many at once; who comes then is refused, and does not wait."""

    def __init__(self, most: int, what: str) -> None:
        self.used = 0
        self._most = most
        self._what = what

    def __enter__(self) -> None:
        if self.used >= self._most:
            raise busy(f"There are too many {self._what} already: try again.")
        self.used += 1

    def __exit__(self, *exception: object) -> None:
        self.used -= 1


@frozen
class OwnRights:
    """Who may use the rights of the application itself. See `make_app`."""

    hosts: Sequence[str] | None
    direct: bool
    needs_credential: bool

    def check(self, scope: Scope, headers: Headers) -> None:
        """Raise Refused unless this request without a credential may use them."""
        if self.needs_credential:
            raise _needs_credential("Send a credential")
        if self.direct and (sign := _sign_of_proxy(scope, headers)):
            raise _needs_credential(f"A request through a proxy ({sign}) needs a credential")
        self.check_host(headers)

    def check_host(self, headers: Headers, *, or_address: bool = False) -> None:
        """Raise Refused for a host name that another site may have pointed at this machine.

        `or_address`: accept any IP address as well, which no other site can have as its name.
        """
        host = headers.get("host", "")
        name = _name_in(f"//{host}")
        if self.hosts is None or name in self.hosts:
            return
        if or_address:
            with suppress(ValueError):
                ip_address(name or "")
                return
        raise Refused(
            421,
            "unknown_host",
            f"The Host {host!r:.100} is not allowed: name it with --allow-host, or in `hosts`.",
        )


def _sign_of_proxy(scope: Scope, headers: Headers) -> str | None:
    if scope.get("http_version") in ("0.9", "1.0"):  # all that nginx shows by default
        return f"HTTP/{scope['http_version']}"
    return next((f"{name:.40}" for name in headers if name.startswith(_PROXY_HEADERS)), None)


def _needs_credential(problem: str) -> Refused:
    how = "`Authorization: Bearer …`, with the last line of a file from `distinv credential`"
    return Refused(401, "credential_needed", f"{problem}: {how}.", WHO)


def check_same_origin(headers: Headers) -> None:
    """Raises Refused for a request that a page of another site has made."""
    origin = headers.get("origin")
    if headers.get("sec-fetch-site", "none") not in ("none", "same-origin") or (
        origin is not None and origin.partition("://")[2].lower() != headers.get("host", "").lower()
    ):
        raise Refused(403, "cross_site", "A page of another site gets nothing here.")


@lru_cache
def _name_in(address: str) -> str | None:
    try:
        return urlsplit(address).hostname
    except ValueError:
        return None
