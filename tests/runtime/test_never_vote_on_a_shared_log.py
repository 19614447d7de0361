"""A shared log watches no copies, so a server must not accept `never_vote` in silence."""

from pathlib import Path

import pytest

from distinv import Cluster
from distinv.sharedlog.memory import MemoryLogService
from distinv.transport.memory import MemoryNetwork


@pytest.mark.anyio
@pytest.mark.parametrize("never_vote", [True, False])
async def test_never_vote_on_a_shared_log_warns(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, never_vote: bool
) -> None:
    network = MemoryNetwork()
    async with Cluster(
        "shop",
        data_dir=tmp_path,
        transport=network.open_transport,
        discovery=network.open_discovery,
        log=MemoryLogService().open,
        never_vote=never_vote,
    ):
        pass
    assert ("not watched as a copy" in caplog.text) == never_vote
