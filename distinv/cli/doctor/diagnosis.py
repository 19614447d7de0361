"""Diagnosis of a cluster from status replies and network observations, for `distinv doctor`."""

from collections.abc import Sequence

from distinv.cli.doctor.beacon_listener import Observations
from distinv.cli.doctor.cluster_health import (
    check_built_in_log,
    check_shared_log,
    explain_no_bootstrap,
)
from distinv.cli.doctor.copies import check_copies
from distinv.cli.doctor.duplicates import check_duplicate_servers
from distinv.cli.doctor.findings import Finding, warning
from distinv.cli.doctor.mismatches import (
    check_account,
    check_key_rotation,
    check_other_keys,
    check_other_limits,
    check_other_versions,
    check_plugins,
    check_upgrade,
)
from distinv.cli.doctor.no_response import explain_no_response
from distinv.cli.doctor.resources import (
    check_rolled_back_disks,
    check_storage,
    explain_filling_limit,
)
from distinv.cli.doctor.server_names import ServerNames
from distinv.client.status_assembly import filling_limits
from distinv.wire.messages import StatusReply

NO_OBSERVATIONS = Observations()


def diagnose(
    cluster: str, replies: Sequence[StatusReply], seen: Observations = NO_OBSERVATIONS
) -> list[Finding]:
    """Return the findings for a cluster, most important first."""
    copies = check_copies(replies)
    names = ServerNames(replies)
    replies = [names.made_unique(reply) for reply in replies]
    return [
        *_availability(cluster, replies, seen, names),
        *check_storage(replies),
        *copies,
        *map(explain_filling_limit, filling_limits(replies)),
        *check_upgrade(replies),
        *check_other_limits(replies),
        *check_plugins(replies),
        *check_rolled_back_disks(replies),
        *map(warning, names.describe_shared()),
        *check_key_rotation(replies),
        *check_duplicate_servers(seen),
        *check_other_keys(seen, is_cause=not replies),
        *check_account(seen, is_cause=not replies),
        *check_other_versions(cluster, seen),
    ]


def _availability(
    cluster: str, replies: Sequence[StatusReply], seen: Observations, names: ServerNames
) -> list[Finding]:
    """Report whether the cluster can serve clients, and if it cannot, why not."""
    if not replies:
        return explain_no_response(cluster, seen)
    if any(reply.log for reply in replies):
        return check_shared_log(cluster, replies, seen)
    if all(reply.role == "blank" for reply in replies):
        return [explain_no_bootstrap(cluster, replies, seen)]
    return check_built_in_log(cluster, replies, seen, names)
