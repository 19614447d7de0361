"""The servers' health, about which every view warns."""

from distinv._util.majority import Attendance
from distinv._util.server_labels import server_labels
from distinv.client.live import LiveStock


def unreachable_servers(stock: LiveStock) -> list[str]:
    labels = server_labels(stock.servers)
    return [labels[server.node] for server in stock.servers if not server.reachable]


def voters_of(stock: LiveStock) -> Attendance:
    labels = server_labels(stock.servers)
    voters = [server for server in stock.servers if server.votes]
    return Attendance(
        available=[labels[voter.node] for voter in voters if voter.reachable],
        missing=[labels[voter.node] for voter in voters if not voter.reachable],
    )
