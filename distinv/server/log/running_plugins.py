"""Run the election and the multicast that the log selects (`distinv switch`).

Invariants:

1. A server runs the plugins that its *applied* state selects, whether that state comes from an
   entry, a snapshot or its own disk. Until the first switch, it runs the ones it was started with.
2. A name from the log is only ever looked up among the registered plugins.
3. A switch never stops a server. If a plugin is missing or its factory raises, the server falls
   back to its own election, or to its links.
4. Servers apply a switch at different times, and need no barrier. An election only nominates, and
   the core's watchdog campaigns if no nomination succeeds. For the multicast, see `multicaster.py`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from shlex import quote
from typing import Any

from distinv.core import events
from distinv.election.api import ElectionContext
from distinv.errors import PluginError
from distinv.server.context import Context, plugin_random
from distinv.server.election_context import election_context
from distinv.server.log.multicaster import Multicaster
from distinv.wire.batch import NO_PLUGINS, Chosen, ChosenPlugins


class RunningPlugins:
    def __init__(self, context: Context, multicaster: Multicaster) -> None:
        self._context = context
        self.multicaster = multicaster
        self.chosen = NO_PLUGINS
        """The choice that this server has last acted on."""
        self.election = context.settings.election_label
        """Name of the election in use."""
        self.multicast = context.settings.multicast_label
        """Name of the multicast in use, even if it has been disabled after an error."""
        self.problems: dict[str, str] = {}
        """Maps a kind of plugin to the reason why this server does not run the chosen one."""

    def failures(self) -> tuple[str, ...]:
        """Return a message for each running election, discovery or observer that has failed."""
        node, found = self._context.node, self._context.settings.plugin_failures()
        if node.election_failure:
            found.append(f"the {node.election_failure:.300}")
        return tuple(map(_summary, found))

    def try_out(self, kind: str, name: str) -> str:
        """Create and discard a plugin. Return the reason why that fails, or ""."""
        try:
            self._create(kind, name, Random(0))
        except PluginError as error:
            return _summary(error)
        return ""

    def follow(self, chosen: ChosenPlugins, now: int) -> None:
        """Replace each plugin that has been switched since the last call.

        A repair can go back to a state before the first switch, whose choices have no name.
        """
        before, self.chosen = self.chosen, chosen
        if not self._context.node.uses_plugins:
            return  # The store has moved to a shared log, which needs neither plugin.
        if chosen.election != before.election:
            self._switch_election(chosen.election.name, now)
        if chosen.multicast != before.multicast:
            self._switch_multicast(chosen.multicast, now)

    def _switch_election(self, name: str, now: int) -> None:
        context, own = self._context, self._context.settings.election_label
        random = plugin_random(context.random)
        self.problems.pop("election", None)
        # The name is empty in a state before the first switch. The server then runs its own
        # election, as it does if the chosen one fails to start (invariants 1 and 3).
        election = self._start("election", name, random, own, own) if name else None
        if election is None:
            name = own
            with self._surviving("election"):  # The previous election then stays in use.
                election = context.election(self._election_context(random))
        if election is not None:
            self.election = name
            context.step(events.ElectionReplaced(name, election), now)

    def _switch_multicast(self, chosen: Chosen, now: int) -> None:
        context, multicaster = self._context, self.multicaster
        own, random = context.settings.multicast_label, plugin_random(context.random)
        self.problems.pop("multicast", None)
        name = chosen.name or own
        strategy = None
        if chosen.name:
            strategy = self._start("multicast", name, random, own, "fanout")
        else:
            with self._surviving("multicast"):  # The server then uses its links.
                strategy = multicaster.create(context.multicast, random)
        self.multicast = "fanout" if strategy is None else name
        multicaster.replace(strategy, name, chosen.count, now)
        context.node.multicast = multicaster.report

    @contextmanager
    def _surviving(self, kind: str) -> Iterator[None]:
        """Log an exception from the factory that the server was started with."""
        try:
            yield
        except Exception as error:  # A plugin can raise anything.
            text = f"this server's own {kind} failed to restart: {error!r:.200}"
            self._context.lines.append(events.LogMessage("warning", text, error))

    def _election_context(self, random: Random) -> ElectionContext:
        node = self._context.node
        name = self._context.settings.server_name
        return election_context(node.self_id, name, node.log, random, self._context.timing)

    def _create(self, kind: str, name: str, random: Random) -> Any:
        """Create a registered plugin, or raise PluginError."""
        settings = self._context.settings
        if not self._is_registered(kind, name):
            raise PluginError(f"the cluster's {kind} {name!r:.40} is not installed")
        try:
            if kind == "election":
                return settings.elections[name](self._election_context(random))
            return self.multicaster.create(settings.multicasts[name], random)
        except PluginError:
            raise
        except Exception as error:  # A plugin can raise anything.
            raise PluginError(f"the {kind} {name} failed to start: {error!r:.200}") from error

    def _start(self, kind: str, name: str, random: Random, own: str, fallback: str) -> Any:
        """Create a registered plugin and log the outcome. Return None if that fails."""
        try:
            plugin = self._create(kind, name, random)
        except PluginError as error:
            self.problems[kind] = _summary(error)
            text = (
                f"{error}; this server uses {fallback} instead. Install or repair the plugin and "
                f"restart this server, or select another with `distinv switch --{kind}`"
            )
            cause = error if error.__cause__ else None
            self._context.lines.append(events.LogMessage("warning", text, cause))
            return None
        self._log_choice(kind, name, own)
        return plugin

    def _log_choice(self, kind: str, name: str, own: str) -> None:
        """Log the cluster's choice, as a warning if the user asked this server for another."""
        text = f"using the {kind} {name}, which was selected with `distinv switch`"
        if name != own:
            text += f"; it overrides this server's --{kind} {own}"
        if name != own and self._is_explicit(kind):
            self._context.log(f"{text} ({kind}=). {self._advice(kind, own)}", "warning")
        else:
            self._context.log(text)

    def _is_explicit(self, kind: str) -> bool:
        settings = self._context.settings
        if kind == "election":
            return settings.is_election_explicit
        return settings.is_multicast_explicit

    def _is_registered(self, kind: str, name: str) -> bool:
        settings = self._context.settings
        return name in (settings.elections if kind == "election" else settings.multicasts)

    def _advice(self, kind: str, own: str) -> str:
        """Return the steps that make the cluster use this server's own plugin."""
        switch = f"distinv switch --cluster {quote(self._context.settings.cluster_name)} --{kind}"
        if self._is_registered(kind, own):
            steps = f"run `{switch} {own}`"
        else:
            steps = (
                f"give it a NAME in a distinv_{kind}s hook, install it on every server "
                f"or pass it in plugins=[module], and run `{switch} NAME`"
            )
        return f"To use {own}, {steps}. Otherwise, remove the option"


def _summary(error: PluginError | str) -> str:
    """Return the message in a form that the wire accepts, even if it quotes an invalid path."""
    return str(error)[:500].encode(errors="replace").decode()
