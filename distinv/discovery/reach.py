"""Log a warning when this process cannot reach other machines.

The machine can lose the address that a socket is bound to, for example after a DHCP change. The
socket reports no error, but it carries no traffic until the address comes back.
"""

import logging

import anyio
from anyio.lowlevel import RunVar

from distinv.config import SECOND, Timing
from distinv.discovery.api import DiscoveryContext
from distinv.transport.interfaces import ipv4_interfaces, ipv6_interfaces
from distinv.transport.sockets import can_bind

LOGGER = logging.getLogger("distinv.discovery")

_REPEAT_INTERVAL_S = Timing().alarm_us / SECOND
_REPORTED: RunVar[dict[tuple[str, str, bool], tuple[str, float]]] = RunVar("reported")
"""The last problem of each kind of socket in this event loop, and the time to repeat it."""

NO_NETWORK = (
    "this machine has no IP address other than loopback, so no other machine can be reached. "
    "Connect it to a network"
)
NO_IPV4 = (
    "this process uses only IPv4, but the machine has no IPv4 address other than loopback, so no "
    "other machine can be reached. Assign an IPv4 address, or start without --bind"
)


def reachability_problem(host: str, *, dual_stack: bool = True) -> str:
    """Explain why a socket bound to the IP address `host` cannot reach other machines.

    Return an empty string if it can.
    """
    own = [interface.ip for interface in ipv4_interfaces()]
    ipv4 = [str(each) for each in own if not each.is_loopback]
    others = ipv4 + [each.host for each in ipv6_interfaces() if each.host != "::1"]
    if host in ("0.0.0.0", "::"):
        if ipv4 or not own or (others and (dual_stack or host == "::")):
            return ""
        return NO_IPV4 if others else NO_NETWORK
    if can_bind(host):
        return ""
    has = (
        f"the machine now has {', '.join(others)}"
        if others
        else "the machine now has only a loopback address"
    )
    return (
        f"this process is bound to {host}, but the machine has lost that address ({has}). The "
        "process is unreachable until the address comes back. Give the machine a fixed address, "
        "or start without --bind"
    )


class ReachabilityCheck:
    """Logs whether other machines can be reached. Each discovery calls `poll` regularly.

    Only changes are logged, except that a warning is repeated every minute. Clients that share an
    event loop, such as those for the credentials of `distinv web`, log each message only once.
    """

    def __init__(self, context: DiscoveryContext) -> None:
        self._host = context.address[0] if context.address is not None else "0.0.0.0"
        self._dual_stack = context.network.dual_stack
        self._silent = context.loopback_only
        self._label = f"{context.name}: " if context.server and context.name else ""

    def poll(self) -> None:
        if self._silent:
            return
        problem = reachability_problem(self._host, dual_stack=self._dual_stack)
        now = anyio.current_time()
        _REPORTED.set(shared := _REPORTED.get({}))
        key = self._label, self._host, self._dual_stack
        reported, repeat_at = shared.get(key, ("", 0.0))
        if problem and (problem != reported or now >= repeat_at):
            LOGGER.warning("%s%s", self._label, problem)
            shared[key] = problem, now + _REPEAT_INTERVAL_S
        elif reported and not problem:
            LOGGER.info("%sother machines can be reached again", self._label)
            del shared[key]
