"""What every request has to pass, of the API and of the page: limits, and where it comes from.

A browser sends requests for any page that it shows, also to addresses that only this machine
reaches. So a request without a bearer token may change nothing unless it comes from a page of this
application, or from no page at all; and its Host has to be one that was named.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from urllib.parse import urlsplit

from attrs import frozen
from starlette.types import Scope

from distinv.web.access import WHO
from distinv.web.problems import Refused, busy

Headers = Mapping[str, str]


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

    def check(self, headers: Headers) -> None:
        """Raises Refused."""
        if self.direct and ("forwarded" in headers or "x-forwarded-for" in headers):
            raise Refused(
                401,
                "credential_needed",
                "What a proxy forwards needs a credential: `Authorization: Bearer …`.",
                WHO,
            )
        host = headers.get("host", "")
        if self.hosts is not None and _name_in(f"//{host}") not in self.hosts:
            names = ", ".join(self.hosts)
            raise Refused(
                421, "unknown_host", f"This is reached as {names}, and not as {host!r:.100}."
            )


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
