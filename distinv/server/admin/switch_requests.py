"""The leader's handling of `distinv switch`. `running_plugins.py` carries out the result.

Invariants:

1. A switch is appended only if every member can read it, and every voter is known to have the
   plugins. For a plugin that is not built in, the leader asks the voters each time, and each of
   them creates a trial instance. A silent voter is taken to have the current choice, so that a
   retry succeeds after the leader that appended the switch has died.
2. A switch succeeds only once the leader has applied it. It is appended even if the names are
   unchanged, because a deposed leader cannot know the current ones.
3. At most one switch is in flight, and a change of leadership abandons it. The next switch that a
   serving leader applies is therefore its own.
"""

from __future__ import annotations

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv.core.leader import Leader
from distinv.entry import NodeId
from distinv.server.admin.requests import AdminRequests
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import Context
from distinv.server.log.running_plugins import RunningPlugins
from distinv.wire.batch import PluginSwitch
from distinv.wire.messages import AdminRequest, Answer, PluginList, PluginQuery
from distinv.wire.versions import Since

BUILT_IN = PluginList(("bully", "ring"), ("fanout", "group"))
"""The plugins of every server that can read a switch."""

_RETRY = "overloaded"


class SwitchRequests:
    def __init__(
        self,
        context: Context,
        client_handler: ClientHandler,
        admin: AdminRequests,
        plugins: RunningPlugins,
    ) -> None:
        self._context = context
        self._client_handler = client_handler
        self._admin = admin
        self._plugins = plugins
        self._query = PluginQuery()
        self._request: tuple[NodeId, AdminRequest] | None = None
        """The request in progress, and its client."""
        self.asking = False
        """Whether the request is waiting for the voters' replies, and so is not submitted yet."""
        self._lists: dict[NodeId, PluginList] = {}
        """The replies that have arrived since the request."""
        self._ask_at = self._give_up_at = 0

    def on_request(self, client: NodeId, request: AdminRequest, now: int) -> None:
        if self._admin.denies(client, request):
            return
        if self._request is not None:
            self._admin.deny(client, request, _RETRY)
            return
        self._request, self._lists = (client, request), {}
        self._query = PluginQuery(request.name[:80])  # Valid names fit, and so does the datagram.
        self._ask_at, self._give_up_at = now, now + 2 * self._context.timing.quorum_us
        self.decide(now)

    def decide(self, now: int) -> None:
        """Submit or reject the request, or keep `asking`.

        While `asking` is true, call this at least once per heartbeat.
        """
        assert self._request is not None, "no switch has been requested"
        client, request = self._request
        election, _, multicast = request.name.partition("/")
        switch = PluginSwitch(election, multicast)
        self._context.update_leadership_view()
        rejection = self._rejection(switch) or self._check_voters(switch, now)
        self.asking = rejection is None
        if rejection:
            self._request = None
            self._admin.deny(client, request, rejection[:TEXT_CHARS_MAX])
        elif not self.asking:
            self._client_handler.submitted.append(switch)

    def _rejection(self, switch: PluginSwitch) -> str:
        """Return the reason why this server cannot append a switch now, or "" if it can."""
        view = self._context.view
        if not self._context.node.uses_plugins:
            return "servers on a shared log use no election and no multicast, so none can be chosen"
        if not view.serving:
            return "no_leader" if view.leader is None else "not_leader"
        if not (switch.election or switch.multicast):
            return "name an election, a multicast, or both"
        if self._context.usable_protocol < Since.SWITCHES:
            return view.explain_protocol("a switch", Since.SWITCHES) or _RETRY
        return ""

    def _check_voters(self, switch: PluginSwitch, now: int) -> str | None:
        """Return a rejection, "" if all voters have the plugins, or None if replies are missing."""
        context, node = self._context, self._context.node
        if switch.election in ("", *BUILT_IN.elections) and switch.multicast in (
            "",
            *BUILT_IN.multicasts,
        ):
            return ""
        assert isinstance(node.role, Leader), "only a leader serves"
        reached = [voter for voter in node.other_voters() if node.role.reaches(voter)]
        if awaited := [voter for voter in reached if voter not in self._lists]:
            if now >= self._ask_at:
                self._ask_at = now + context.timing.retry_us
                for voter in awaited:
                    if context.endpoint.protocol_of(voter) >= Since.SWITCHES:
                        context.send(voter, self._query, now)
            return None if now < self._give_up_at else _RETRY
        own = self._reply_to(self._query)
        lists = {node.self_id: own} | {voter: self._lists[voter] for voter in reached}
        current = context.machine.plugins
        problems = [
            self._problem("election", switch.election, current.election.name, lists),
            self._problem("multicast", switch.multicast, current.multicast.name, lists),
        ]
        return ". ".join(filter(None, problems))

    def _reply_to(self, query: PluginQuery) -> PluginList:
        settings = self._context.settings
        wanted = zip(("election", "multicast"), query.names.split("/"))
        problems = [self._plugins.try_out(kind, name) if name else "" for kind, name in wanted]
        return PluginList((*settings.elections,), (*settings.multicasts,), query.names, *problems)

    def _problem(self, kind: str, name: str, current: str, lists: dict[NodeId, PluginList]) -> str:
        """Return a message that names the voters that may be unable to run a plugin, or ""."""
        if not name:
            return ""
        node = self._context.node

        def names_in(plugins: PluginList) -> tuple[str, ...]:
            return plugins.elections if kind == "election" else plugins.multicasts

        def listed(servers: list[NodeId]) -> str:
            return ", ".join(sorted(map(node.name_of, servers)))

        if lacking := [server for server, each in lists.items() if name not in names_in(each)]:
            common = [
                other
                for other in names_in(lists[node.self_id])
                if all(other in names_in(each) for each in lists.values())
            ]
            return (
                f"the {kind} {name!r:.40} is not installed on {listed(lacking)}; install it and "
                f"restart each of them, or choose one of: {', '.join(common)}"
            )
        failed = {server: getattr(each, f"{kind}_problem") for server, each in lists.items()}
        if servers := [server for server in failed if failed[server]]:
            return f"{failed[servers[0]]}. Repair it on {listed(servers)}, and restart each of them"
        silent = [voter for voter in node.voters if voter not in lists]
        if silent and name not in (current, *names_in(BUILT_IN)):
            return (
                f"the {kind} {name!r} may not be installed on {listed(silent)}, which the leader "
                "cannot reach; start each of them, or remove it with `distinv remove`"
            )
        return ""

    def on_message(self, peer: NodeId, message: PluginQuery | PluginList, now: int) -> None:
        if isinstance(message, PluginQuery):
            self._context.send(peer, self._reply_to(message), now)
        elif message.tried not in ("", self._query.names):
            return  # This late reply concerns an earlier request.
        elif self.asking and peer in self._context.node.voters:
            self._lists[peer] = message
            self.decide(now)

    def on_link_lost(self, peer: NodeId) -> None:
        self._lists.pop(peer, None)  # The peer may have restarted with other plugins.

    def on_applied(self) -> None:
        """Reply to the submitted request, because a switch has been applied."""
        if self._request is not None and not self.asking:
            (client, request), self._request = self._request, None
            self._admin.outbox.append((client, Answer(request.number, b"")))

    def abandon(self) -> None:
        """Tell the waiting client to retry. A submitted switch may or may not take effect."""
        if self._request is not None:
            reason = "not_leader" if self.asking else "not_yet"
            (client, request), self._request, self.asking = self._request, None, False
            self._admin.deny(client, request, reason)
