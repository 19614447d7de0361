"""Differences between the servers' elections and multicasts, for `status` and `doctor`.

Servers on a shared log use neither kind of plugin, and are ignored. So is whatever a server of an
earlier release does not report.
"""

from __future__ import annotations

from collections.abc import Sequence

from distinv.wire.messages import StatusReply

_EFFECTS = {
    "election": "Replacing a failed leader can take longer",
    "multicast": "The leader sends a separate copy of each entry to servers that differ from it",
}
"""The effect of a difference, by kind of plugin."""


def mixed_plugins(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each kind of plugin that differs, and for each failed multicast."""
    servers = _by_name(replies)
    lines = []
    for kind, effect in _EFFECTS.items():
        users: dict[str, list[str]] = {}
        for server in servers:
            if plugin := server.election if kind == "election" else server.multicast:
                users.setdefault(plugin, []).append(server.name)
        if len(users) > 1:
            listed = ", ".join(f"{plugin} ({', '.join(users[plugin])})" for plugin in sorted(users))
            lines.append(
                f"the servers use different {kind}s: {listed}. {effect}. Restart servers one at a "
                f"time until all have the same --{kind}"
            )
    lines += [
        f"the multicast {server.multicast} has failed on {server.name}, which now uses its links "
        "instead. See that server's log for the cause, and restart it"
        for server in servers
        if server.multicast_failed
    ]
    return tuple(lines)


def missing_plugins(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each plugin that is installed on some servers but not on others."""
    servers = _by_name(replies)
    lines = []
    for kind in _EFFECTS:
        installed = [
            (server.name, server.elections if kind == "election" else server.multicasts)
            for server in servers
        ]
        for plugin in sorted({plugin for _, plugins in installed for plugin in plugins}):
            lacking = [name for name, plugins in installed if plugins and plugin not in plugins]
            if lacking:
                lines.append(
                    f"the {kind} {plugin} is not installed on {', '.join(lacking)}; install it "
                    "there before you select it"
                )
    return tuple(lines)


def _by_name(replies: Sequence[StatusReply]) -> list[StatusReply]:
    return sorted([reply for reply in replies if reply.log is None], key=lambda reply: reply.name)
