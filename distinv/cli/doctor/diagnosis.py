"""Diagnosis of a cluster from status replies and network observations, for `distinv doctor`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import frozen

from distinv._util.hosts import format_address
from distinv.cli.cluster.status import describe_key
from distinv.cli.doctor.beacon_listener import Observations, SeenServer
from distinv.client.admin.plugin_differences import chosen_plugins, missing_plugins, mixed_plugins
from distinv.client.status import (
    cluster_status,
    describe_unchecked,
    describe_use,
    filling_limits,
    is_running,
    keys_in_use,
    low_disk,
    other_limits,
    put_back,
    store_problems,
)
from distinv.config import KEYS_MAX_BEFORE_PROTOCOL_3, SECOND
from distinv.transport.api import Address
from distinv.wire.events import Notice
from distinv.wire.frame import common_protocol, mismatch
from distinv.wire.messages import ServerInfo, StatusReply
from distinv.wire.shared_limits import LimitUse
from distinv.wire.versions import PROTOCOL_VERSIONS, Since


@frozen
class Finding:
    """One line of the diagnosis. `good` is false if it needs the operator's attention."""

    good: bool
    text: str
    mark: str
    """Marker printed before the text."""


def good(text: str) -> Finding:
    return Finding(True, text, "ok")


def bad(text: str) -> Finding:
    return Finding(False, text, "!!")


def note(text: str) -> Finding:
    """Return a finding that is only informational. It does not count as a problem."""
    return Finding(True, text, "--")


def warning(text: str) -> Finding:
    """Return a finding that is not a problem yet, but will become one if nobody acts."""
    return Finding(True, f"warning: {text}", "! ")


NO_OBSERVATIONS = Observations()
_ROLLBACK_ADVICE = (
    "Do not roll back a disk. Instead, start the server with an empty directory, or use "
    "`distinv restore` to restore a whole cluster. You can delete the outdated-… directory once "
    "it is no longer needed"
)
_DAMAGE_ADVICE = (
    "Start any stopped servers, because a repair needs an intact copy. If this persists, keep all "
    'data directories and see "Damaged stores" in the manual'
)
_REPAIRED = "has replaced a damaged store since it started. Check its disk and memory"
CLOCKS_DIFFER_US = 15 * SECOND
"""Smallest clock difference that is reported as a problem.

The measurement is rough, so this is three times `Timing.max_clock_skew_us`.
"""


def diagnose(
    cluster: str, replies: Sequence[StatusReply], seen: Observations = NO_OBSERVATIONS
) -> list[Finding]:
    """Return the findings for a cluster, most important first."""
    members = [reply for reply in replies if reply.role != "blank"]
    if not replies:
        found = _no_response(cluster, seen)
    elif any(reply.log for reply in replies):
        found = _on_shared_log(cluster, replies, seen)
    elif not members:
        found = [_not_bootstrapped(cluster, replies, seen)]
    else:
        best = max(members, key=lambda reply: (reply.ballot, reply.last_index))
        blank = [reply.name for reply in replies if reply.role == "blank"]
        wiped = _wiped_voters(best, replies)
        unchecked = _unchecked(best, replies) if seen.uses_tcp else []
        running = {each.node for each in members} | {each.node for each in unchecked}
        found = [
            _leader(best, members, wiped, running),
            *_missing(best, members, wiped, running),
            *_learners(best, running),
            *map(note, sorted(map(describe_unchecked, unchecked))),
        ]
        found += [_joining(blank)] if blank else []
        found += _clocks(members)
        found += _duplicate_clusters(cluster, best.cluster_id, seen)
    found += [bad(f"{each}. {_DAMAGE_ADVICE}") for each in store_problems(replies)]
    found += [warning(f"{each.name} {_REPAIRED}") for each in replies if each.repairs]
    found += map(bad, low_disk(replies))
    found += [
        bad(f"{each.name} {each.snapshot_problem}") for each in replies if each.snapshot_problem
    ]
    found += map(_filling_limit, filling_limits(replies))
    found += _unfinished_upgrade(replies)
    found += _other_limits(replies)
    found += map(note, chosen_plugins(replies))
    found += map(warning, mixed_plugins(replies))
    found += map(note, missing_plugins(replies))
    found += [note(f"{each}. {_ROLLBACK_ADVICE}") for each in put_back(replies)]
    found += _several_keys(replies)
    found += _duplicates(seen)
    found += _other_keys(seen, is_cause=not replies)
    found += _other_versions(cluster, seen)
    return found


# --- no server responds ---------------------------------------------------------------------------


def _no_response(cluster: str, seen: Observations) -> list[Finding]:
    silent = [each for each in seen.servers if each.cluster == cluster]
    if silent:
        names = _list(_at(each) for each in silent)
        return [
            bad(
                f"servers of cluster {cluster!r} send beacons but do not respond: {names}. Check "
                "whether a firewall blocks UDP in one direction"
            )
        ]
    over = f" over {seen.tried}" if seen.tried else ""
    found = [bad(f"no server of cluster {cluster!r} responds{over}")]
    if seen.working_transport:
        return [
            *found,
            bad(
                f"the servers respond over {seen.working_transport}. Use --transport "
                f"{seen.working_transport} or omit the option, or check the firewall and the "
                "servers' --transport"
            ),
        ]
    if seen.given:
        known = [each.address for each in seen.notices]
        return [
            *found,
            *(_unresponsive_address(each, seen) for each in seen.given if each not in known),
        ]
    others = _other_clusters(cluster, seen)
    if others:
        found.append(bad(f"found other clusters: {others}. Check the cluster name"))
    if seen.listen_error:
        found.append(bad(f"cannot listen for beacons: {seen.listen_error}"))
    if not (others or seen.listen_error or _wrong_keys(seen)):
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
    for each in seen.servers:
        if each.cluster != cluster:
            names.setdefault(each.cluster, []).append(_at(each))
    return "; ".join(f"{name!r} ({_list(servers)})" for name, servers in sorted(names.items()))


# --- cluster health -------------------------------------------------------------------------------


def _on_shared_log(
    cluster: str, replies: Sequence[StatusReply], seen: Observations
) -> list[Finding]:
    relays = [reply for reply in replies if reply.log is not None]
    status = cluster_status(relays, {}, seen.transports)
    serving = _list(each.name for each in status.servers if each.role == "relay")
    found = [
        good(f"serving from {status.log}: {serving}") if serving else bad("no server is serving")
    ]
    found += [bad(f"{line}. Check that the log service is running") for line in status.log_problems]
    for reply in replies:
        if reply.log is None:
            found.append(bad(f"{reply.name} was started without --log, and cannot join"))
        elif reply.role == "waiting" and not reply.log.problem:
            found.append(
                bad(f"{reply.name} is catching up; if this persists, check its log and disk")
            )
    if gone := _list(each.name for each in status.servers if each.role == "unreachable"):
        found.append(note(f"unreachable servers (the cluster works without them): {gone}"))
    found += map(note, status.unchecked)
    found += [bad(f"{line}: stop the servers that use the copied log") for line in status.forks]
    found += _duplicate_clusters(cluster, status.cluster_id, seen) if status.cluster_id else []
    found += map(note, status.log_warnings)
    relays.sort(key=lambda reply: reply.clock_us)
    slow, fast = relays[0], relays[-1]
    if (apart_us := fast.clock_us - slow.clock_us) > CLOCKS_DIFFER_US:
        text = (
            f"the clock on {fast.name} is {_duration(apart_us)} ahead of the clock on {slow.name}"
        )
        found.append(bad(f"{text}: synchronize the clocks with NTP"))
    return found


def _not_bootstrapped(cluster: str, replies: Sequence[StatusReply], seen: Observations) -> Finding:
    names = sorted(reply.name for reply in replies)
    ids = {reply.node for reply in replies}
    expected = sorted({each.expect for each in seen.servers if each.node in ids})
    text = f"cluster {cluster!r} is not bootstrapped yet. Servers found so far: {_list(names)}"
    if len(expected) > 1:
        numbers = ", ".join(str(each or "unset") for each in expected)
        return bad(
            f"{text}. Their --expect values differ ({numbers}): start them all with the same value"
        )
    if expected and expected[0] > len(names):
        return bad(
            f"{text}. They expect {expected[0]} servers (--expect): start the remaining ones"
        )
    if expected and expected[0] and expected[0] < len(names):
        return bad(
            f"{text}. Their --expect value ({expected[0]}) is too low: restart them with the "
            "actual number of servers"
        )
    return bad(
        f"{text}. Bootstrapping takes seconds; if this persists, check their logs and that they "
        "can reach each other"
    )


def _wiped_voters(best: StatusReply, replies: Sequence[StatusReply]) -> list[str]:
    """Return the names of the voters that have lost their data.

    Such a voter does not respond, but a new server with the same name does. This happens, for
    example, when a server runs in a container without a volume.
    """
    voters = {each.node: each.name for each in best.servers if each.votes}
    answering = {reply.node for reply in replies}
    new = {reply.name for reply in replies if reply.node not in voters}
    return [name for node, name in voters.items() if node not in answering and name in new]


def _unchecked(best: StatusReply, replies: Sequence[StatusReply]) -> list[ServerInfo]:
    """Return the servers that did not answer, although the cluster is in contact with them."""
    answering = {reply.node for reply in replies}
    return [each for each in best.servers if each.node not in answering and is_running(each)]


def _leader(
    best: StatusReply, members: Sequence[StatusReply], wiped: Sequence[str], running: set[int]
) -> Finding:
    voters = {each.node: each.name for each in best.servers if each.votes}
    needed = len(voters) // 2 + 1
    leaders = [reply for reply in members if reply.role == "leader"]
    if leaders:
        newest = max(leaders, key=lambda reply: reply.ballot)
        return good(
            f"{newest.name} is the leader in term {newest.ballot.term}; voters: {len(voters)}"
        )
    followed = [reply for reply in members if reply.leader and not reply.no_quorum_us]
    # One follower is enough evidence: a leader without a majority steps down within a second.
    if followed:
        return _unreachable_leader(best, followed, running - {each.node for each in members})
    here = [name for node, name in voters.items() if node in running]
    gone = [name for node, name in voters.items() if node not in running]
    since = max((reply.no_quorum_us for reply in members), default=0)
    lasting = f" for {since // SECOND} s" if since >= SECOND else ""
    votes = f"no leader{lasting}: {needed} of {len(voters)} votes needed, available: "
    if len(here) >= needed:
        return bad(
            f"{votes}{len(here)}. An election normally takes less than a second. If this "
            f"persists, check the logs and disks of {_list(here)}, and make sure that these "
            "servers can reach each other"
        )
    text = f"{votes}{len(here)} ({_list(here) or 'none'})"
    away = [name for name in gone if name not in wiped]
    if away:
        text += f". Restart these servers: {_list(away)}"
    if wiped:
        text += (
            f". These servers lost their data and their votes: {_list(wiped)}. If their old data "
            "directories still exist, restart them with those directories"
        )
    return bad(
        f"{text}. If too many servers are permanently lost, run `distinv recover` on the most "
        "up-to-date surviving server"
    )


def _unreachable_leader(
    best: StatusReply, followed: Sequence[StatusReply], unchecked: set[int]
) -> Finding:
    newest = max(followed, key=lambda reply: reply.ballot)
    infos = {each.node: each for each in best.servers}
    info = infos.get(newest.leader)
    name = f"{newest.leader:016x}" if info is None else info.name
    where = "" if info is None or info.address is None else f" at {format_address(info.address)}"
    text = (
        f"{name} is the leader in term {newest.ballot.term} according to "
        f"{_list(each.name for each in followed)}"
    )
    if newest.leader in unchecked:
        return good(f"{text}; commands are forwarded to it")
    return bad(f"{text}, but does not respond. Check that this machine can reach it{where}")


def _missing(
    best: StatusReply, members: Sequence[StatusReply], wiped: Sequence[str], running: set[int]
) -> list[Finding]:
    found = []
    for each in best.servers:
        if not each.votes or each.name in wiped:
            continue
        if each.role == "unreachable" or each.node not in running:
            is_local = best.leader and is_running(each)
            where = " from this machine, but the other servers reach it" if is_local else ""
            found.append(bad(f"voter {each.name} is unreachable{where}"))
    if wiped and any(reply.role == "leader" for reply in members):
        found.append(
            bad(
                f"these servers lost their data and rejoined as new servers: {_list(wiped)}. "
                "They automatically become voters again within seconds (ten minutes if several "
                "servers share a name). Check that the data directory is on a persistent volume"
            )
        )
    return found


def _learners(best: StatusReply, here: set[int]) -> list[Finding]:
    """Report the learners. Having learners is not a problem, even if they are unreachable."""
    rest = [each for each in best.servers if not each.votes]
    learners = [each.name for each in rest if each.role == "learner" and each.node in here]
    gone = [each.name for each in rest if each.role == "unreachable" or each.node not in here]
    found = []
    if learners:
        found.append(
            good(
                f"these servers do not vote: {_list(learners)}. This is normal, because a "
                "cluster uses only 1, 3 or 5 voters"
            )
        )
    if gone:
        found.append(note(f"unreachable learners: {_list(gone)}"))
    return found


def _joining(blank: Sequence[str]) -> Finding:
    return bad(
        f"these servers have not joined the cluster yet: {_list(blank)}. Joining takes seconds "
        "once there is a leader; if this persists, check their logs"
    )


# --- limits that fill up --------------------------------------------------------------------------

_FULL_PERCENT = 99
"""Usage, in percent, at which a limit is reported as full.

Usage is often just under 100% even while commands are being rejected. Idempotency keys keep
expiring, and a reservation is rejected unless all of its lines fit.
"""
_REJECTED_AND_REMEDY = {
    "keys_max": ("commands with a new idempotency key", "Wait for old keys to expire"),
    "reservations_max": (
        "new reservations",
        "Fulfill or release forgotten reservations (see `distinv reservations`)",
    ),
    "counts_max": ("new stocktakes", "Apply or discard stocktakes (see `distinv count list`)"),
    "locations_max": ("new locations", "Delete unused locations"),
}


def _filling_limit(use: LimitUse) -> Finding:
    # A later release may report further limits.
    rejected, remedy = _REJECTED_AND_REMEDY.get(use.name, ("some commands", "Reduce its use"))
    if (use.name, use.maximum) == ("keys_max", KEYS_MAX_BEFORE_PROTOCOL_3):
        remedy = "Unless you set this limit yourself, upgrade all servers to remove it"
    advice = f"{remedy}, or raise the limit with `distinv limits {use.name}=N`"
    if 100 * use.used >= _FULL_PERCENT * use.maximum:
        return bad(f"{describe_use(use)}, so {rejected} can be rejected. {advice}")
    return warning(f"{describe_use(use)}. When it is full, {rejected} are rejected. {advice}")


# --- clocks ---------------------------------------------------------------------------------------


def _clocks(members: Sequence[StatusReply]) -> list[Finding]:
    """Compare the leader's clock with the log time and with the other servers' clocks.

    The comparison is accurate to a few seconds, the time it takes to collect the replies.
    """
    leaders = [each for each in members if each.role == "leader" and each.clock_us]
    if not leaders:
        return []
    leader = max(leaders, key=lambda reply: reply.ballot)
    found = []
    ahead_us = leader.time_us - leader.clock_us
    if ahead_us > CLOCKS_DIFFER_US:
        found.append(
            bad(
                f"the cluster time is {_duration(ahead_us)} ahead of the clock on {leader.name}, "
                "because a server's clock is or was wrong. If the clocks are correct now, no "
                "action is needed. Reservations last 10% longer until the clocks catch up"
            )
        )
    elif ahead_us < -CLOCKS_DIFFER_US:
        found.append(
            bad(
                f"the cluster time differs from the clock on {leader.name}, so reservations may "
                "expire late. Either that clock jumped in the last minute, or it disagrees with "
                "most other clocks. Synchronize the clocks with NTP"
            )
        )
    for each in members:
        off_us = each.clock_us - leader.clock_us
        if each.clock_us and abs(off_us) > CLOCKS_DIFFER_US:
            where = "ahead of" if off_us > 0 else "behind"
            found.append(
                bad(
                    f"the clock on {each.name} is {_duration(abs(off_us))} {where} the clock on "
                    f"{leader.name}: synchronize the clocks with NTP"
                )
            )
    return found


def _duration(us: int) -> str:
    """Format a duration, rounded to a convenient unit."""
    seconds = us // SECOND
    for unit, name in ((86_400, "days"), (3_600, "h"), (60, "min")):
        if seconds >= 2 * unit:
            return f"{round(seconds / unit)} {name}"
    return f"{seconds} s"


# --- conflicts and mismatches ---------------------------------------------------------------------


def _duplicate_clusters(cluster: str, cluster_id: int, seen: Observations) -> list[Finding]:
    """Report other clusters with the same name. Such clusters never merge."""
    others: dict[str, list[str]] = {}
    for each in seen.servers:
        if each.cluster == cluster and each.cluster_id not in (0, cluster_id):
            others.setdefault(f" ({each.cluster_id:016x})", []).append(_at(each))
    noticed = [
        format_address(each.address) for each in seen.notices if each.kind == "foreign_cluster"
    ]
    if noticed and not others:
        others[""] = noticed
    return [
        bad(
            f"another cluster is also named {cluster!r}{which}: {_list(servers)}. The two will "
            'never merge; see "Duplicate cluster names" in docs/run/operations.md'
        )
        for which, servers in sorted(others.items())
    ]


def _other_limits(replies: Sequence[StatusReply]) -> list[Finding]:
    if not replies:
        return []
    newest = max(replies, key=lambda reply: (reply.ballot, reply.role == "leader", reply.commit))
    return [
        bad(
            f"{each}. Configure the same limits on all servers, and restart any server that you "
            "changed, or set the limit with `distinv limits`; see docs/reference/configuration.md"
        )
        for each in other_limits(newest, replies)
    ]


def _unfinished_upgrade(replies: Sequence[StatusReply]) -> list[Finding]:
    """Report the servers that keep the cluster on an older protocol than its other servers."""
    protocol = max([reply.protocol for reply in replies], default=0)
    reasons = sorted({line for reply in replies for line in reply.holdouts})
    if protocol and not reasons:  # A leader of an earlier release reports neither field.
        old = [reply.name for reply in replies if not reply.protocol]
        reasons = [f"{name} runs an earlier release; upgrade it" for name in old]
    effect = f"the cluster still uses protocol {protocol}, so newer features are unavailable"
    if protocol < Since.INDEXES:
        effect += " and the number of idempotency keys is limited"
    return [warning(f"{effect}: {'. '.join(reasons)}")] if reasons else []


def _several_keys(replies: Sequence[StatusReply]) -> list[Finding]:
    """Report a key rotation that is in progress or was never finished."""
    keys = keys_in_use(replies)
    if len(keys) < 2:
        return []
    said = ". ".join([describe_key(key) for key in keys])
    return [note(f"the servers accept several cluster keys. {said}")]


def _duplicates(seen: Observations) -> list[Finding]:
    """Report a server id seen at two addresses, which indicates a copied data directory."""
    found = [
        f"two processes have the server id of {runs[0].name}: "
        f"{_list(sorted(format_address(run.address) for run in runs))}"
        for runs in seen.duplicates()
    ]
    noticed = [format_address(each.address) for each in seen.notices if each.kind == "same_id"]
    if noticed and not found:
        found = [f"two processes have the same server id; one is at {_list(sorted(noticed))}"]
    return [
        bad(
            f"{each}. Was a data directory copied? The newer process stops as soon as the two "
            'processes can reach each other. If this persists, stop one of them (see "Copied '
            'data directory" in docs/run/operations.md)'
        )
        for each in found
    ]


def _other_keys(seen: Observations, *, is_cause: bool) -> list[Finding]:
    """Report servers that use a different cluster key.

    Pass `is_cause=True` if no server replied. The wrong key is then the likely cause, so it is
    reported as a problem rather than as a note.
    """
    keys = _wrong_keys(seen)
    if not keys:
        return []
    places = "; ".join(f"{format_address(each.address)}: {each.detail}" for each in keys)
    text = (
        f"servers with a different key: {places}. All servers and clients of a cluster need the "
        "same --key FILE (or DISTINV_KEY)"
    )
    return [bad(text) if is_cause else note(text)]


def _other_versions(cluster: str, seen: Observations) -> list[Finding]:
    versions = {
        format_address(each.address): each.detail
        for each in seen.notices
        if each.kind == "version_mismatch"
    }
    for each in seen.servers:
        if each.cluster == cluster and not common_protocol(each.speaks, PROTOCOL_VERSIONS):
            versions[format_address(each.address)] = mismatch(each.speaks, PROTOCOL_VERSIONS)
    return [
        bad(f"no protocol version in common with {where}: {detail}. Upgrade the older side")
        for where, detail in sorted(versions.items())
    ]


def _wrong_keys(seen: Observations) -> list[Notice]:
    """Return one wrong-key notice per address."""
    found = {each.address: each for each in seen.notices if each.kind == "wrong_key"}
    return [found[address] for address in sorted(found)]


# --- formatting -----------------------------------------------------------------------------------


def _at(server: SeenServer) -> str:
    return f"{server.name} at {format_address(server.address)}"


def _list(names: Iterable[str]) -> str:
    return ", ".join(names)
