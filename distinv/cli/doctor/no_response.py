"""The likely reasons why no server of a cluster responds."""

from distinv._util.hosts import format_address
from distinv.cli.doctor.beacon_listener import Observations
from distinv.cli.doctor.findings import Finding, bad, listed, name_and_address
from distinv.cli.doctor.mismatches import refusals_of_account, wrong_keys
from distinv.transport.api import Address


def explain_no_response(cluster: str, seen: Observations) -> list[Finding]:
    """Report that no server responds, with the most specific cause that the observations show."""
    if refusals_of_account(seen):
        return []  # `check_account` reports the cause.
    announced = [server for server in seen.servers if server.cluster == cluster]
    if announced:
        names = listed(map(name_and_address, announced))
        return [
            bad(
                f"servers of cluster {cluster!r} send beacons but do not respond: {names}. Check "
                "whether a firewall blocks UDP in one direction"
            )
        ]
    over = f" over {seen.tried}" if seen.tried else ""
    found = [bad(f"no server of cluster {cluster!r} responds{over}")]
    if seen.working_transport:
        found.append(
            bad(
                f"the servers respond over {seen.working_transport}. Use --transport "
                f"{seen.working_transport} or omit the option, or check the firewall and the "
                "servers' --transport"
            )
        )
    elif seen.given:
        # A notice, such as that of a wrong key, gets a finding of its own.
        explained = [notice.address for notice in seen.notices]
        for address in seen.given:
            if address not in explained:
                found.append(_unresponsive_address(address, seen))
        if seen.servers:  # A discovery beside the list has found other clusters.
            found += _failed_discovery(cluster, seen)
    else:
        found += _failed_discovery(cluster, seen)
    return found


def _failed_discovery(cluster: str, seen: Observations) -> list[Finding]:
    """Report why no beacon of the cluster was received. General advice is the last resort."""
    found = []
    others = _other_clusters(cluster, seen)
    if others:
        found.append(bad(f"found other clusters: {others}. Check the cluster name"))
    if seen.listen_error:
        found.append(bad(f"cannot listen for beacons: {seen.listen_error}"))
    if not found and not wrong_keys(seen):
        found.append(bad(_discovery_advice(seen)))
    return found


def _unresponsive_address(address: Address, seen: Observations) -> Finding:
    where = format_address(address)
    if address in seen.closed:
        return bad(
            f"nothing is listening at {where}. Check the port, and that the server is running "
            "and uses the same --transport"
        )
    return bad(
        f"no response from {where}. Check that the machine is up, that the server belongs to "
        "this cluster and uses the same --transport, and that no firewall blocks the port"
    )


def _discovery_advice(seen: Observations) -> str:
    port = f"beacon port {seen.beacon_port}"
    if seen.local_only:
        return (
            "no beacons received on this machine. Check that `distinv serve` is running here "
            f"with {port}. To find servers on other machines, pass the cluster key with --key "
            "FILE (or use --insecure)"
        )
    return (
        "no beacons received. Check that `distinv serve` is running on this network with "
        f"{port}, and that no firewall blocks UDP. If the network drops broadcasts, use "
        "--servers HOST:PORT"
    )


def _other_clusters(cluster: str, seen: Observations) -> str:
    names: dict[str, list[str]] = {}
    for server in seen.servers:
        if server.cluster != cluster:
            names.setdefault(server.cluster, []).append(name_and_address(server))
    return "; ".join(f"{name!r} ({listed(servers)})" for name, servers in sorted(names.items()))
