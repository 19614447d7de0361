"""The `log:URL` discovery, which finds the servers that wrote the latest records of a shared log.

This discovery requires read access to the log. A client without that access needs the address of
one server, from which it learns the others.
"""

import logging
from collections.abc import Callable, Sequence

import anyio
import anyio.lowlevel

from distinv._util.concurrency.eventloop import close_shielded
from distinv.discovery.api import DiscoveryContext
from distinv.errors import LogUnavailable
from distinv.sharedlog.records import decode_envelope_untrusted
from distinv.sharedlog.urls import ChosenLog
from distinv.sharedlog.worker import read_range
from distinv.transport.api import Address, Datagram
from distinv.transport.resolve import is_loopback

LOGGER = logging.getLogger("distinv.discovery")

_RECORDS = 32
_TIMEOUT_S = 10


class LogDiscovery:
    """Finds servers by reading a shared log.

    The connection is closed after each lookup, because there may be thousands of clients.
    """

    def __init__(self, log: ChosenLog, context: DiscoveryContext) -> None:
        self._log = log
        self._context = context
        self._found: Sequence[Address] = ()
        self._problem = ""

    def explain_missing_targets(self) -> str:
        """Return a sentence for a client's `NoServer`, or an empty string."""
        return self._problem

    def targets(self) -> Sequence[Address]:
        return self._found

    async def refresh(self) -> None:
        """Read the server addresses from the log's latest records. Raises ConfigError."""
        log = await self._log.open_read_only(allow_stale=True)
        try:
            with anyio.fail_after(_TIMEOUT_S):
                last = await log.last_index()
                # On an empty log, `read_range` would wait for the first record.
                records = await read_range(log, max(1, last - _RECORDS), last) if last else ()
        except (LogUnavailable, TimeoutError) as problem:
            LOGGER.warning("cannot look for servers in %s: %s", self._log.label, problem)
            self._problem = f"Cannot read {self._log.label}: {str(problem) or 'no answer'}."
            return
        finally:
            await close_shielded(log)
        self._problem = ""
        if not records:
            LOGGER.warning("%s is empty or does not exist: check the URL", self._log.label)
        envelopes = filter(None, [decode_envelope_untrusted(each.payload) for each in records])
        found = {address for each in envelopes for address in each.sender.addresses}
        if self._context.loopback_only:
            found = {address for address in found if is_loopback(address[0])}
        self._found = sorted(found)

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        await anyio.lowlevel.checkpoint()

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()
