"""Find troubles under keys that have no figures. Durations count checks, one a minute."""

import msgspec

from distinv.client.status import check_problems
from distinv.client.status_assembly import cluster_status, is_running
from distinv.wire.messages import StatusReply

_DOWN_CHECKS = 5


class Trouble(msgspec.Struct):
    text: str
    server: str = ""
    """A server that must run before the trouble can end. A cluster forgets its dead servers."""
    due_in: int = 1
    is_own: bool = False
    """Whether this server must report it, because it has announced it, or alone can see it."""
    is_announced: bool = False
    absent_for: int = 0


def of_servers(own: StatusReply, replies: list[StatusReply]) -> dict[str, Trouble]:
    """Return the problems that the servers report, and the servers that are down."""
    found = {}
    for reply in replies:
        status = cluster_status([reply], {})
        for kind, texts in (check_problems(status) | {"disk": status.low_disk}).items():
            if texts:
                found[f"{kind}/{reply.node}"] = Trouble("; ".join(texts), reply.name)
    running = {server.node for server in own.servers if is_running(server)}
    for server in own.servers + own.copies:
        if server.node not in running:
            text = f"the server {server.name} is down"
            found[f"down/{server.node}"] = Trouble(text, server.name, _DOWN_CHECKS)
    return found


def age(known: dict[str, Trouble], found: dict[str, Trouble], own: StatusReply) -> None:
    """Update the `known` troubles with those that a check has found."""
    running = {server.name for server in own.servers if is_running(server)}
    for key, trouble in list(known.items()):
        if key in found:
            trouble.due_in -= 1
            trouble.absent_for = 0
        elif trouble.due_in > 0 or trouble.absent_for >= _DOWN_CHECKS:
            del known[key]  # Until now, this server could have had to report the end.
        elif not trouble.server or trouble.server in running:
            trouble.absent_for += 1
    for key, trouble in found.items():
        known.setdefault(key, trouble).text = trouble.text


def take_news(known: dict[str, Trouble], *, is_sender: bool) -> list[str]:
    """Return the lines that this server must send now, and mark them as sent."""
    lines = []
    for key, trouble in list(known.items()):
        if trouble.due_in > 0 or not (is_sender or trouble.is_own):
            continue
        if trouble.absent_for > 1:
            lines.append(f"No longer true: {known.pop(key).text}")
        elif not trouble.is_announced:
            lines.append(f"Trouble: {trouble.text}")
            trouble.is_announced = trouble.is_own = True
    return list(dict.fromkeys(lines))  # Several servers can report the same problem.
