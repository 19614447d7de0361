"""Differences between the servers' elections and multicasts, for `status` and `doctor`.

Servers on a shared log use neither kind of plugin, so only their failures count.
"""

from collections.abc import Sequence

from distinv.wire.messages import StatusReply

_EFFECTS = {
    "election": "Replacing a failed leader can take longer",
    "multicast": "The leader sends a separate copy of each entry to servers that differ from it",
}
"""The effect of a difference, by kind of plugin."""


def chosen_plugins(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each plugin that the log selects."""
    return tuple(
        f"the cluster's {kind} is {name}, selected with `distinv switch`"
        for kind, name in _choice(replies).items()
    )


def mixed_plugins(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each kind of plugin that differs, followed by the `deviations`.

    After a switch, a server that differs is either catching up or has a deviation.
    """
    servers, choice = _by_name(replies), _choice(replies)
    lines = []
    for kind, effect in _EFFECTS.items():
        users: dict[str, list[str]] = {}
        for server in servers:
            if plugin := server.election if kind == "election" else server.multicast:
                users.setdefault(plugin, []).append(server.name)
        if len(users) > 1 and kind not in choice:
            listed = ", ".join(f"{plugin} ({', '.join(users[plugin])})" for plugin in sorted(users))
            lines.append(
                f"the servers use different {kind}s: {listed}. {effect}. Select one for all "
                f"servers with `distinv switch --{kind}`, or restart them with the same --{kind}"
            )
    return (*lines, *deviations(replies))


def deviations(replies: Sequence[StatusReply]) -> tuple[str, ...]:
    """Return a message for each plugin that has failed, or that a server does not run."""
    servers, choice = _by_name(replies), _choice(replies)
    lines = [
        f"on {server.name}, {problem}. That server uses the election {server.election} and the "
        f"multicast {server.multicast}. Install or repair the plugin there and restart the server, "
        "or select another with `distinv switch`"
        for server in servers
        if _choice([server]) == choice  # Otherwise the problem concerns an earlier choice.
        for problem in server.plugin_problems
    ]
    lines += [
        f"the multicast {server.multicast} has failed on {server.name}, which now uses its links "
        "instead. See that server's log for the cause, and restart it"
        for server in servers
        if server.multicast_failed
    ]
    lines += [
        f"on {server.name}, {failure}. See that server's log for the cause"
        for server in sorted(replies, key=lambda reply: reply.name)
        for failure in server.plugin_failures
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


def _choice(replies: Sequence[StatusReply]) -> dict[str, str]:
    """Return the chosen names by kind, according to the most up-to-date server."""
    newest = max(_by_name(replies), key=lambda reply: reply.applied, default=None)
    if newest is None:
        return {}
    names = {"election": newest.chosen_election, "multicast": newest.chosen_multicast}
    return {kind: name for kind, name in names.items() if name}


def _by_name(replies: Sequence[StatusReply]) -> list[StatusReply]:
    return sorted([reply for reply in replies if reply.log is None], key=lambda reply: reply.name)
