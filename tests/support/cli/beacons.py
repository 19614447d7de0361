"""Beacons, and the datagrams that carry them."""

from random import Random

from distinv.config import lan
from distinv.entry import NO_BALLOT, NodeId
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import Beacon
from distinv.wire.seal import PlainSeal, Seal

ADDRESS = ("10.0.0.7", 4747)


def beacon(cluster: str = "shop", name: str = "north", cluster_id: int = 7) -> Beacon:
    return Beacon(cluster, cluster_id, name, 0, None, NO_BALLOT, 0, 3, (), 2, 4)


def datagrams(
    *bodies: bytes, node: int = 5, boot: int = 6, seal: Seal | None = None
) -> list[bytes]:
    """Return the datagrams with which a server broadcasts these message bodies."""
    config = lan()
    endpoint = Endpoint(
        self_id=NodeId(node),
        boot=boot,
        seal=seal or PlainSeal(),
        random=Random(node),
        timing=config.timing,
        limits=config.limits,
        payload_bytes=1_200,
        cluster_id=7,
    )
    for body in bodies:
        endpoint.send_to(ADDRESS, body, 0)
    return [data for _, data in endpoint.flush(0)]
