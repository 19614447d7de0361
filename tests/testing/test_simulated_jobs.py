"""The simulator's background jobs succeed and fail as those of a real server do."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from distinv.config import Limits
from distinv.errors import StorageError
from distinv.server.background_jobs import BackgroundJob
from distinv.testing.simulator.cluster.server_jobs import BackgroundWork
from distinv.testing.simulator.cluster.server_store import WatchedMachine


def test_checkpoint_of_an_empty_store_succeeds():
    with closing(WatchedMachine(":memory:", Limits())) as machine:
        machine.keep = Mock()
        assert machine.checkpointer()().index == 0


def test_failure_of_a_fatal_job_reaches_the_server():
    job = BackgroundJob(Mock(side_effect=StorageError("no sync")), Mock(), Mock(), fatal=True)
    with pytest.raises(StorageError, match="no sync"):
        BackgroundWork(Mock()).run_job(job)
