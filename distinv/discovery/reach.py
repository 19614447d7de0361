"""Whether this process can reach other machines at all, told in its log when it cannot.

A socket stays bound to an address that the machine has lost, to DHCP for instance, and nothing says
so: it hears nobody, and what it sends goes nowhere. It works again as soon as the address is back.
"""

from __future__ import annotations

import logging
import socket

import anyio

from distinv.config import SECOND, Timing
from distinv.discovery.api import DiscoveryContext
from distinv.transport.interfaces import ipv4_interfaces

LOGGER = logging.getLogger("distinv.discovery")

_AGAIN_S = Timing().alarm_us / SECOND

NO_IPV4 = (
    "this machine has no IPv4 address but its loopback, and distinv does not use IPv6: no other "
    "machine can be reached. Give it one"
)


def trouble_of(host: str) -> str:
    """Why a socket that is bound to `host`, a number, reaches no other machine; empty if it can."""
    own = [interface.ip for interface in ipv4_interfaces()]
    others = [str(each) for each in own if not each.is_loopback]
    if host == "0.0.0.0":
        return "" if others or not own else NO_IPV4
    if _can_bind(host):
        return ""
    has = f"it has {', '.join(others)} now" if others else "it has none but its loopback now"
    return (
        f"this machine has lost the address {host}, and this process is bound to it: it is not "
        f"reached by anybody ({has}). It goes on when the address is back. Give the machine a "
        "fixed address, or start without --bind"
    )


def _can_bind(host: str) -> bool:
    """That also holds for addresses that belong to no interface, and yet to this machine."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        try:
            asking.bind((host, 0))
        except OSError:
            return False
    return True


class Reach:
    """Looked at now and then by a discovery; says what is new, and says it again once a minute."""

    def __init__(self, context: DiscoveryContext) -> None:
        self._host = context.address[0] if context.address is not None else "0.0.0.0"
        self._silent = context.loopback_only
        self._label = f"{context.name}: " if context.server and context.name else ""
        self._told = ""
        self._again_at = 0.0

    def look(self) -> None:
        trouble = "" if self._silent else trouble_of(self._host)
        now = anyio.current_time()
        if trouble and (trouble != self._told or now >= self._again_at):
            LOGGER.warning("%s%s", self._label, trouble)
            self._again_at = now + _AGAIN_S
        elif self._told and not trouble:
            LOGGER.info("%sother machines can be reached again", self._label)
        self._told = trouble
