"""Names for servers in messages. A name defaults to the data directory's, so names can repeat."""

from collections import Counter
from collections.abc import Sequence
from typing import Protocol

from distinv._util.hosts import format_address


class _Server(Protocol):
    @property
    def node(self) -> int: ...
    @property
    def name(self) -> str: ...
    @property
    def address(self) -> tuple[str, int] | None: ...


def server_labels(servers: Sequence[_Server]) -> dict[int, str]:
    """Return each server's name by id. A repeated name gets the address, or else the id."""
    uses = Counter(server.name for server in servers)
    labels: dict[int, str] = {}
    for server in servers:
        if uses[server.name] == 1:
            labels[server.node] = server.name
        elif server.address is not None:
            labels[server.node] = f"{server.name} ({format_address(server.address)})"
        else:
            labels[server.node] = f"{server.name} ({server.node:016x})"
    return labels
