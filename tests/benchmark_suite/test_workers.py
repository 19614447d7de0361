"""Tests of the reads that the `workers` part compares."""

from unittest.mock import Mock

import pytest

from benchmarks.throughput import worker_turn, workers


@pytest.mark.parametrize(
    ("kind", "options"), [(worker_turn.READS, {}), (worker_turn.LOCAL_READS, {"read": "local"})]
)
def test_workers_compare_both_read_modes_with_postgresql(
    kind: str, options: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    client = Mock()
    monkeypatch.setattr(worker_turn, "InventoryClient", Mock(return_value=client))
    monkeypatch.setattr(worker_turn, "LiveStock", Mock())
    worker_turn.DistinvShop("shop", None, Mock()).reader(kind)("MUG")
    client.available.assert_called_once_with("MUG", **options)
    names = [each.name for each in worker_turn.WORKLOADS if each.kind == kind]
    assert len(names) == 2
    assert all(workers.is_comparable(name, workers.TUNED) for name in names)
