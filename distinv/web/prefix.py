"""Serving under a path prefix, such as `/stock`."""

import re
from collections.abc import Iterable

from attrs import frozen
from starlette.responses import RedirectResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from distinv.errors import ConfigError

_PREFIX = re.compile(r"(/[\w~-][\w.~-]*)*", re.ASCII)
_RELEASED_PREFIXES = {"checkouts", "sellable"}
"""Routes whose names were valid prefixes in a release, and so remain valid.

Under such a prefix, the route of that name works only if the proxy passes the prefix on.
"""


def checked_prefix(text: str, paths: Iterable[str] = ()) -> str:
    """Return a prefix without its trailing slash. Raises ConfigError.

    `paths` are those of the routes. A prefix that starts like one of them would be ambiguous.
    """
    prefix = text.removesuffix("/")
    if not _PREFIX.fullmatch(prefix):
        raise ConfigError(f"the path prefix must be a plain path such as /stock, not {text!r}")
    taken = {path.split("/")[1] for path in paths} - _RELEASED_PREFIXES
    if prefix and prefix.split("/")[1] in taken:
        raise ConfigError(f"the path prefix {text!r} starts like a route; choose another name")
    return prefix


@frozen
class UnderPrefix:
    """Middleware that sets the ASGI `root_path`, from which every link and cookie path is built.

    The request's path may have the prefix or lack it, because some proxies remove it.
    """

    app: ASGIApp
    prefix: str

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        app = self.app
        if scope["type"] == "http":
            outer = scope.get("root_path", "")
            root = scope["root_path"] = outer + self.prefix
            if scope["path"] == root:
                app = RedirectResponse(f"{root}/", 308)
            elif not scope["path"].startswith(f"{root}/"):
                scope["path"] = root + scope["path"].removeprefix(outer)
        await app(scope, receive, send)
