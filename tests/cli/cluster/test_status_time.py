"""The warning of `distinv status` when the cluster time is far from the leader's clock."""

import pytest

from distinv.cli.cluster import status
from distinv.client.status import ClusterStatus

DAY_US = 86_400_000_000


@pytest.mark.parametrize(
    ("ahead_us", "reported"), [(None, 0), (5_000_000, 0), (DAY_US, 1), (-DAY_US, 1)]
)
def test_status_warns_about_a_large_clock_difference(
    ahead_us: int | None, reported: int, capsys: pytest.CaptureFixture[str]
) -> None:
    found = ClusterStatus(
        *("shop", 77, "north", 3, "bully", 5, "", "", 0, ()), time_ahead_us=ahead_us
    )
    status.show(found)
    assert capsys.readouterr().out.count("the cluster time is far from") == reported
