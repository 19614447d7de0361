"""The servers' names in a diagnosis. Names are for people, and several servers can share one."""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from distinv.wire.messages import StatusReply


class ServerNames:
    def __init__(self, replies: Sequence[StatusReply]) -> None:
        self._names = {info.node: info.name for reply in replies for info in reply.servers}
        self._names |= {reply.node: reply.name for reply in replies}
        self._answering = [reply.node for reply in replies]
        self._rejoined = [reply.node for reply in replies if reply.former_ids]
        self._former = [node for reply in replies for node in reply.former_ids]

    def made_unique(self, reply: StatusReply) -> StatusReply:
        """Return a reply in which each ambiguous name is followed by the server's id."""
        servers = [replace(info, name=self._label(info.node)) for info in reply.servers]
        return replace(reply, name=self._label(reply.node), servers=tuple(servers))

    def describe_shared(self) -> list[str]:
        """Return a message for each name that several answering servers have."""
        messages = []
        for name in sorted({self._names[node] for node in self._answering}):
            count = len([node for node in self._with_name(name) if node in self._answering])
            if count > 1:
                messages.append(
                    f"{count} servers are named {name!r}. Give each its own --name. Otherwise, one "
                    "that loses its disk gets its vote back only after ten minutes, and commands "
                    "such as `distinv remove` need the ids that `distinv status` shows"
                )
        return messages

    def describe_namesakes(self, best: StatusReply, running: Collection[int]) -> list[str]:
        """Return a message for each absent voter whose name only one other server has.

        That server may be a replacement that has lost its old id with its disk, or a coincidence.
        """
        voters = [info.node for info in best.servers if info.votes]
        messages = []
        for voter in voters:
            if voter in running or voter in self._former:
                continue
            others = [node for node in self._with_name(self._names[voter]) if node != voter]
            if len(others) != 1 or others[0] not in self._answering:
                continue
            if others[0] not in voters and others[0] not in self._rejoined:
                messages.append(
                    f"{self._label(others[0])} has the name of the absent voter {voter:016x}. If "
                    "it is the same server, it was started with an empty data directory: restart "
                    "it with the old one if that exists, and check that it is on a persistent "
                    "volume. Otherwise it takes over the vote once the cluster has a leader"
                )
        return messages

    def _with_name(self, name: str) -> list[int]:
        return [node for node, its_name in self._names.items() if its_name == name]

    def _label(self, node: int) -> str:
        name = self._names[node]
        if len(self._with_name(name)) == 1:
            return name
        return f"{name} ({node:016x})"
