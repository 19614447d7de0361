"""The moment at which an empty server passes over a cluster that has no leader."""

from random import Random

import pytest

from distinv.config import SECOND, Limits, Timing
from distinv.core.bootstrap import Bootstrap
from distinv.entry import NO_BALLOT
from distinv.storage.api import BootstrapRecord
from distinv.wire.messages import Beacon


def beacon(cluster_id, leaderless_s):
    leader = 0 if leaderless_s else 5
    fields = {"no_quorum_us": leaderless_s * SECOND, "has_data": True}
    return Beacon("shop", cluster_id, "s", leader, None, NO_BALLOT, 1, 0, (), **fields)


@pytest.mark.parametrize(
    ("reports", "chosen"),
    [
        pytest.param([60, 61, 62, 63, 64, 65], 200, id="leftover"),
        pytest.param([60, 61, 62, 63], 100, id="seen too briefly"),
        pytest.param([60, 61, 62, 0, 64, 65], 100, id="another server has a leader"),
        pytest.param([1, 2, 3, 1, 2, 3], 100, id="two elections"),
    ],
)
def test_empty_server_passes_over_only_a_cluster_that_stays_without_a_leader(reports, chosen):
    settings = {"timing": Timing(), "limits": Limits(), "random": Random(1), "now": 0}
    bootstrap = Bootstrap(1, "new", "shop", 3, BootstrapRecord(None, ()), **settings)
    for second, leaderless_s in enumerate(reports):
        bootstrap.on_beacon(2, beacon(100, leaderless_s), second * SECOND)
        bootstrap.on_beacon(5, beacon(200, 0), second * SECOND)
    assert bootstrap.cluster_id == chosen
