"""Findings on two clusters with one name, and on two servers with one id."""

from collections.abc import Sequence

from distinv._util.hosts import format_address
from distinv.cli.doctor.beacon_listener import Observations
from distinv.cli.doctor.findings import Finding, bad, listed, name_and_address
from distinv.client.status_assembly import describe_other_clusters
from distinv.wire.messages import StatusReply


def check_duplicate_clusters(
    cluster: str, cluster_id: int, seen: Observations, replies: Sequence[StatusReply]
) -> list[Finding]:
    """Report other clusters with the same name. Such clusters never merge."""
    closed = [reply for reply in replies if reply.is_newly_restored and reply.namesakes]
    if closed:
        return [bad(line) for line in describe_other_clusters(closed)]
    others: dict[str, list[str]] = {}
    for server in seen.servers:
        # The id is 0 until a server has joined a cluster.
        if server.cluster == cluster and server.cluster_id not in (0, cluster_id):
            others.setdefault(f" ({server.cluster_id:016x})", []).append(name_and_address(server))
    noticed = _noticed_addresses(seen, "foreign_cluster")
    if noticed and not others:  # A notice says less than a beacon: it has no id or name.
        others[""] = noticed
    if not others:  # The servers may reach a cluster that this machine does not.
        without_forks = [reply for reply in replies if not reply.forks]
        return [bad(line) for line in describe_other_clusters(without_forks)]
    return [
        bad(
            f"another cluster is also named {cluster!r}{which}: {listed(servers)}. The two will "
            'never merge; see "Duplicate cluster names" in docs/run/troubleshooting.md'
        )
        for which, servers in sorted(others.items())
    ]


def check_duplicate_servers(seen: Observations) -> list[Finding]:
    """Report a server id seen at two addresses, which indicates a copied data directory."""
    found = [
        f"two processes have the server id of {runs[0].name}: "
        f"{listed(sorted(format_address(run.address) for run in runs))}"
        for runs in seen.duplicates()
    ]
    noticed = _noticed_addresses(seen, "same_id")
    if noticed and not found:
        found = [f"two processes have the same server id; one is at {listed(sorted(noticed))}"]
    return [
        bad(
            f"{duplicate}. Was a data directory copied? The newer process stops as soon as the two "
            'processes can reach each other. If this persists, stop one of them (see "Copied '
            'data directory" in docs/run/troubleshooting.md)'
        )
        for duplicate in found
    ]


def _noticed_addresses(seen: Observations, kind: str) -> list[str]:
    return [format_address(notice.address) for notice in seen.notices if notice.kind == kind]
