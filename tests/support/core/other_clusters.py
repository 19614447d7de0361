"""Let a server find another cluster with the same name."""

from distinv.core import events
from distinv.core.dissolution import successor_cluster
from support.core.core_harness import CLUSTER_ID, CoreCluster, Server

LOWER, HIGHER = CLUSTER_ID - 1, CLUSTER_ID + 1


def meet(server: Server, cluster_id: int = HIGHER, *, has_client_data: bool = True) -> None:
    server.turn(events.OtherClusterFound(cluster_id, "theirs", has_client_data))


def is_over(cluster: CoreCluster, *ids: int) -> bool:
    return all(successor_cluster(cluster[id].node) is not None for id in ids)
