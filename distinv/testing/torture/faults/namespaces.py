"""Network faults on real links, with each server in its own Linux network namespace.

Each server's namespace has one interface with a private address. A veth pair connects it to a
bridge in a separate namespace, and the clients' namespace is connected in the same way. Servers
therefore discover each other by real broadcast, and faults behave as on a real network:

partition    The ports of one side are moved to a second bridge.
isolation    The bridge port or the host's interface is set down.
"mute"       The bridge drops all traffic from the host, including broadcasts.
"deaf"       The bridge sends no traffic to the host, including broadcasts.
"pair"       A blackhole route drops the host's unicast traffic to one other host.
clients      The same kind of route is added in the clients' namespace.
loss         The bridge drops packets at random, and queues the rest on slow ports.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from distinv.config import Network
from distinv.testing.processes import Place
from distinv.testing.torture.faults.privileges import (
    NotPermitted,
    name_of,
    remove_leftovers,
    require_root,
    run_command,
    try_command,
)

_NETWORK = "10.213.37"
_CLIENTS = 250
"""Last octet of the clients' address. Servers are numbered from 1."""
_SLOW_PORT = ("tbf", "rate", "2mbit", "burst", "2kb", "latency", "20ms")
"""A queue that delays packets for up to 20 ms. More kernels have `tbf` than `netem`."""


class Namespaces:
    """A context manager for the namespaces and their network, which implements `NetworkFaults`."""

    def __init__(self, servers: int) -> None:
        """Create the namespaces. Raise NotPermitted if this machine or user cannot create them."""
        require_root("ip")
        require_root("bridge")
        remove_leftovers()
        self._switch = name_of("b")
        self._hosts = [name_of(f"s{number}") for number in range(1, servers + 1)]
        self._clients = name_of("c")
        self._made: list[str] = []
        self._healing: list[tuple[str, ...]] = []
        """The system commands that will undo the active faults, to be run in reverse order."""
        try:
            self._make()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Namespaces:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Delete the namespaces. Processes inside them keep running without a network."""
        while self._made:
            try_command("ip", "netns", "del", self._made.pop())

    @property
    def places(self) -> list[Place]:
        """The `Place` of each server."""
        return [
            Place(("ip", "netns", "exec", host), reached_at=f"{_NETWORK}.{number}:{Network().port}")
            for number, host in enumerate(self._hosts, 1)
        ]

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Move this thread, and any threads and processes it starts, to the clients' namespace.

        Other threads stay where they are, and new threads are not moved back. anyio and trio keep
        their worker threads between event loops, so a block that uses those needs its own process.
        """
        with open("/proc/thread-self/ns/net", "rb") as home:
            with Path("/run/netns", self._clients).open("rb") as clients:
                os.setns(clients, os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(home, os.CLONE_NEWNET)

    # --- setup ----------------------------------------------------------------------------------

    def _make(self) -> None:
        self._add(self._switch)
        for bridge in ("br0", "br1"):
            self._on_switch("link", "add", bridge, "type", "bridge")
            self._on_switch("link", "set", bridge, "up")
        for number, host in enumerate(self._hosts, 1):
            self._plug(host, number)
        self._plug(self._clients, _CLIENTS)

    def _add(self, namespace: str) -> None:
        run_command("ip", "netns", "add", namespace)
        self._made.append(namespace)
        run_command("ip", "-n", namespace, "link", "set", "lo", "up")

    def _plug(self, host: str, number: int) -> None:
        """Create a host and connect it to the bridge."""
        self._add(host)
        port = f"p{number}"
        run_command(
            *("ip", "link", "add", "eth0", "address", _hardware(number), "netns", host),
            *("type", "veth", "peer", "name", port, "netns", self._switch),
        )
        self._on_switch("link", "set", port, "master", "br0", "up")
        run_command(
            *("ip", "-n", host, "addr", "add", f"{_NETWORK}.{number}/24"),
            *("broadcast", "+", "dev", "eth0"),
        )
        run_command("ip", "-n", host, "link", "set", "eth0", "up")

    def _on_switch(self, *command: str) -> None:
        run_command("ip", "-n", self._switch, *command)

    def _do(self, command: tuple[str, ...], undo: tuple[str, ...]) -> None:
        run_command(*command)
        self._healing.append(undo)

    # --- faults ---------------------------------------------------------------------------------

    def partition(self, side: Sequence[int]) -> None:
        for server in side:
            move = ("ip", "-n", self._switch, "link", "set", f"p{server + 1}", "master")
            self._do((*move, "br1"), (*move, "br0"))

    def isolate(self, server: int) -> None:
        """Disconnect the server by taking its network link down.

        To cover both ends of a link, the server's own interface goes down if `server` is odd, and
        its bridge port goes down if `server` is even.
        """
        host, port = self._hosts[server], f"p{server + 1}"
        at = (host, "eth0") if server % 2 else (self._switch, port)
        link = ("ip", "-n", at[0], "link", "set", at[1])
        self._do((*link, "down"), (*link, "up"))

    def cut_one_way(self, server: int, way: str, other: int) -> None:
        if way == "pair":
            self._blackhole(self._hosts[server], other)
            return
        port = ("bridge", "-n", self._switch, "link", "set", "dev", f"p{server + 1}")
        if way == "mute":
            # A locked port accepts frames only from addresses that the bridge has learned.
            self._do(
                (*port, "learning", "off", "locked", "on"),
                (*port, "learning", "on", "locked", "off"),
            )
        else:
            floods = ("learning", "flood", "bcast_flood", "mcast_flood")
            self._do(
                (*port, *(word for name in floods for word in (name, "off"))),
                (*port, *(word for name in floods for word in (name, "on"))),
            )
        self._forget(server)

    def cut_clients(self, servers: Sequence[int]) -> None:
        for server in servers:
            self._blackhole(self._clients, server)

    def lose(self, loss: float) -> None:
        """Drop and delay packets in the kernel, so that TCP must retransmit its segments."""
        nft = ("ip", "netns", "exec", self._switch, "nft")
        rules = (
            "table bridge loss { chain forward { type filter hook forward priority 0; "
            f"ether type ip numgen random mod 1000 >= {round(1_000 * (1 - loss))} drop; }}; }}"
        )
        self._do((*nft, rules), (*nft, "delete table bridge loss"))
        for number in range(1, len(self._hosts) + 1):
            qdisc, port = ("tc", "-n", self._switch, "qdisc"), ("dev", f"p{number}", "root")
            self._do((*qdisc, "add", *port, *_SLOW_PORT), (*qdisc, "del", *port))

    def why_no_loss(self) -> str:
        """Return the reason why `lose` does not work on this machine, or "" if it works."""
        try:
            require_root("nft")
            self.lose(0.01)
        except NotPermitted as reason:
            return str(reason)
        finally:
            self.heal()
        return ""

    def heal(self) -> None:
        while self._healing:
            run_command(*self._healing.pop())

    def _blackhole(self, host: str, server: int) -> None:
        target = f"{_NETWORK}.{server + 1}/32"
        route = ("ip", "-n", host, "route")
        self._do((*route, "add", "blackhole", target), (*route, "del", "blackhole", target))

    def _forget(self, server: int) -> None:
        """Remove the host from the bridge's forwarding table, if it is there."""
        entry = ("fdb", "del", _hardware(server + 1), "dev", f"p{server + 1}", "master")
        try_command("bridge", "-n", self._switch, *entry)


def _hardware(number: int) -> str:
    return f"02:00:00:00:00:{number:02x}"
