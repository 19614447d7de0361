"""Parse shared log URLs, `SCHEME://...[#NAME]`.

A URL may contain a password, so it is never shown.
"""

import re

from attrs import evolve, frozen

from distinv.errors import ConfigError
from distinv.sharedlog.api import LogContext, LogFactory, SharedLog
from distinv.sharedlog.risks import ACCEPT_OPTION

_SCHEME = re.compile(r"([a-z0-9][a-z0-9_-]{0,31})://")
_NAME = re.compile(r"[\w.-]{1,50}", re.ASCII)


@frozen
class ChosenLog:
    kind: str
    factory: LogFactory
    context: LogContext
    accepts_loss: bool = False
    """Whether the URL accepts a service that can lose records."""

    @property
    def label(self) -> str:
        return f"the {self.kind} log {self.context.name!r}"

    async def open(self) -> SharedLog:
        return await self.factory(self.context)

    async def open_read_only(self, *, allow_stale: bool = False) -> SharedLog:
        return await self.factory(evolve(self.context, read_only=True, allow_stale=allow_stale))


def parse_url(url: str, cluster_name: str) -> tuple[str, LogContext]:
    """Return the plugin name and the context for its factory. Raises ConfigError."""
    url, named, name = url.strip().partition("#")
    scheme = _SCHEME.match(url)
    if scheme is None:
        raise ConfigError(
            "invalid log URL: expected a URL such as postgresql://HOST/DATABASE or nats://HOST:4222"
        )
    if named and not _NAME.fullmatch(name):
        raise ConfigError(
            "the log name after # in the URL must be 1 to 50 letters, digits, '.', '_' or '-'; "
            "in a password, write # as %23"
        )
    return scheme[1], LogContext(url, name or cluster_name)


def split_acceptance(context: LogContext) -> tuple[LogContext, bool]:
    """Take the option that accepts data loss out of the URL, because no plugin knows it.

    Return the remaining context and the option's value. Raises ConfigError.
    """
    address, _, query = context.url.partition("?")
    options = query.split("&")
    given = [option for option in options if option.partition("=")[0] == ACCEPT_OPTION]
    if not given:
        return context, False
    if given not in ([f"{ACCEPT_OPTION}=true"], [f"{ACCEPT_OPTION}=false"]):
        raise ConfigError(f"{ACCEPT_OPTION} in the log URL must be given once, as true or false")
    options.remove(given[0])
    url = f"{address}?{'&'.join(options)}" if options else address
    return evolve(context, url=url), given[0].endswith("=true")
