"""An identity for this process that differs from that of every process it was forked from."""

import os

_ancestors: list[None] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _ancestors.append(None))


def process_key() -> int:
    """Return the process id combined with the number of forks, since ids are reused."""
    return len(_ancestors) << 32 | os.getpid()
