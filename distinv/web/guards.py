"""Concurrency limits and origin checks, for both API requests and page requests.

Any web page can make a browser send requests, even to addresses that only this machine can reach.
Requests without a bearer token must therefore pass two checks before they can make changes. The
Host header must be allowed, and the request must not come from a page on another site, unless the
operator has listed that site.
"""

import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from urllib.parse import urlsplit

from attrs import frozen
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Scope

from distinv._util.messages import Message
from distinv.web.access import BEARER_CHALLENGE
from distinv.web.conditions import answer_query, for_query
from distinv.web.problems import RequestError, busy, error_response

Headers = Mapping[str, str]

FROM_OTHER_ACCOUNT = "distinv.from_other_account"
"""The key in a request's scope with which `OwnAccountProtocol` marks a stranger's request."""
HOW_TO_ADD_A_KEY = Message(
    "run `distinv keygen shop.key` and `distinv credential owner --may office,operate --key "
    "shop.key --out owner.key`, add `--key shop.key` to your commands, and sign in with owner.key"
)

_PROXY_HEADERS = (
    *("forwarded", "x-forwarded", "x-original-", "x-real-ip", "via", "x-scheme", "x-varnish"),
    *("client-ip", "x-client-ip", "true-client-ip", "x-cluster-client-ip", "x-proxyuser-ip"),
    *("cdn-loop", "cf-connecting-ip", "fastly-client-ip", "x-envoy-", "tailscale-"),
)
"""Prefixes of the header names that proxies add."""
_PORT = re.compile(r":[0-9]+\Z")


def headers_of(scope: Scope) -> Headers:
    """Return the request headers as a dict, which is faster than Starlette's `Headers`.

    If a header is repeated, the first value wins. Repeated If-Match and If-None-Match headers are
    joined instead.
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
        except RequestError as rejection:
            return error_response(rejection)

    return Route(path, endpoint)


class ConcurrencyLimit:
    """Context manager that limits concurrency by rejecting excess requests, not queuing them."""

    def __init__(self, most: int, what: str) -> None:
        self.used = 0
        self._most = most
        self._what = what

    def __enter__(self) -> None:
        if self.used >= self._most:
            raise busy(f"There are too many {self._what}. Try again later.")
        self.used += 1

    def __exit__(self, *exception: object) -> None:
        self.used -= 1


@frozen
class AnonymousPolicy:
    """Policy for requests without a credential, which use the application's own rights.

    See `make_app` for the meaning of the fields.
    """

    hosts: Sequence[str] | None
    direct: bool
    needs_credential: bool

    def check(self, scope: Scope, headers: Headers) -> None:
        """Raise RequestError unless this request may proceed without a credential."""
        if self.needs_credential:
            raise _needs_credential("Send a credential")
        if scope.get(FROM_OTHER_ACCOUNT):
            raise RequestError(
                403,
                "permission_denied",
                Message(
                    "Without a cluster key, this shop serves only its own account and root. To let "
                    "other accounts in, add a key: {steps}.",
                    steps=HOW_TO_ADD_A_KEY,
                ),
            )
        if self.direct and (sign := _sign_of_proxy(scope, headers)):
            raise _needs_credential(f"A request through a proxy ({sign}) needs a credential")
        self.check_host(headers)

    def check_host(self, headers: Headers, *, or_address: bool = False) -> None:
        """Raise RequestError if the Host header is not allowed. This prevents DNS rebinding.

        With `or_address`, also accept any IP address, because DNS rebinding requires a host name.
        """
        host = headers.get("host", "")
        name = name_in(f"//{host}")
        if self.hosts is None or name in self.hosts:
            return
        if or_address:
            with suppress(ValueError):
                ip_address(name or "")
                return
        raise RequestError(
            421,
            "unknown_host",
            Message(
                "Host {host!r:.100} is not allowed. Add it with --allow-host, or to `hosts`.",
                host=host,
            ),
        )


def _sign_of_proxy(scope: Scope, headers: Headers) -> str | None:
    # By default, nginx reveals itself only by using an old HTTP version.
    if scope.get("http_version") in ("0.9", "1.0"):
        return f"HTTP/{scope['http_version']}"
    return next((f"{name:.40}" for name in headers if name.startswith(_PROXY_HEADERS)), None)


def _needs_credential(problem: str) -> RequestError:
    how = (
        "use `Authorization: Bearer TOKEN`, where TOKEN is the last line of a file created by "
        "`distinv credential`"
    )
    return RequestError(401, "credential_needed", f"{problem}: {how}.", BEARER_CHALLENGE)


def check_same_origin(headers: Headers, listed: Collection[str] = ()) -> None:
    """Raise RequestError if a page on another site made the request, unless it is `listed`."""
    origin, site = headers.get("origin"), headers.get("sec-fetch-site", "none")
    if origin in listed:
        return
    if site not in ("none", "same-origin"):
        raise RequestError(403, "cross_site", Message("Cross-site requests are not allowed."))
    if origin is None:
        return
    host, sender = headers.get("host", "").lower(), origin.partition("://")[2].lower()
    # A proxy may drop the port from Host, so rely on the browser's comparison of the ports. The
    # names must still be equal, because a browser also reports a rebound name as the same origin.
    if sender == host or (site == "same-origin" and _PORT.sub("", sender) == host):
        return
    raise RequestError(
        403,
        "cross_site",
        Message(
            "Cross-site requests are not allowed: Origin is {origin!r:.100}, but Host is "
            "{host!r:.100}. A proxy must forward Host unchanged, including the port.",
            origin=origin,
            host=host,
        ),
    )


@lru_cache
def name_in(address: str) -> str | None:
    try:
        return urlsplit(address).hostname
    except ValueError:
        return None
