"""`status` and `doctor` report a server whose limits differ from the others'."""

import pytest

from distinv.cli.cluster import status
from distinv.cli.doctor.diagnosis import diagnose
from distinv.client.status_assembly import cluster_status
from distinv.config import Limits
from distinv.entry import Ballot
from distinv.wire.messages import ServerInfo, StatusReply
from distinv.wire.shared_limits import encode_limits

INFOS = tuple([ServerInfo(node, f"s{node}", None, "follower", 9, True) for node in (1, 2, 3)])
SAID = (
    "s3 is excluded because its limits differ from those of s1: "
    "keys_max is not set at s1 and 5 at s3"
)


def reply(node: int, role: str, limits: Limits = Limits()) -> StatusReply:  # noqa: B008
    return StatusReply(
        *(1, node, f"s{node}", "shop", 77, role, 1, Ballot(3, 1), 9, 9, 9, 5, "", "", "bully"),
        INFOS,
        0,
        clock_us=1,
        limits=encode_limits(limits),
    )


REPLIES = [reply(3, "follower", Limits(keys_max=5)), reply(1, "leader"), reply(2, "follower")]


def test_status_reports_mismatched_limits(capsys: pytest.CaptureFixture[str]) -> None:
    found = cluster_status(REPLIES, {})
    assert found.other_limits == (SAID,)
    status.show(found)
    assert capsys.readouterr().out.splitlines()[-1] == SAID
    assert cluster_status(REPLIES[1:], {}).other_limits == ()


def test_doctor_gives_advice_for_mismatched_limits() -> None:
    (found,) = [each for each in diagnose("shop", REPLIES) if SAID in each.text]
    assert not found.good
    assert "Configure the same limits on all servers" in found.text
    assert not [each for each in diagnose("shop", REPLIES[1:]) if "limits" in each.text]
