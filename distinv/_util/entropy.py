"""Sources of randomness, which the I/O layer injects into the deterministic code."""

import os
from random import Random

from distinv._util.setting_checks import check_type
from distinv.entry import NodeId


def random_id() -> NodeId:
    """Return a random number in 1..2**63-1, to identify a process or one run of it."""
    return NodeId((int.from_bytes(os.urandom(8), "big") >> 1) or 1)


def randomness(seed: int | None) -> Random:
    """Return a generator with this seed, or with a random one."""
    check_type("seed", seed, int | float | str | bytes | bytearray | None, "an int")
    return Random(os.urandom(16) if seed is None else seed)
