"""Randomized runs with every kind of fault at once, checked by `InvariantChecker`.

After the faults end, the cluster must have a leader and a single log, and must serve reads. Some
seeds are regression tests:

154 (bootstrap)  a delayed response served a read that arrived after it
345, 19          an idle follower's commit index was stuck
189 (bootstrap)  a read fails during a leadership transfer, and may be retried
"""

import pytest
from support.core.random_faults import RandomFaults
from support.sweeps import sweep


@pytest.mark.parametrize("seed", sweep(range(40), default=4, always=[19, 154, 345, 548]))
def test_cluster_recovers_from_random_faults(seed: int) -> None:
    RandomFaults(seed).run()


@pytest.mark.parametrize("seed", [154, 189])
def test_bootstrapping_cluster_recovers_from_random_faults(seed: int) -> None:
    RandomFaults(seed, bootstrapped=False).run()
