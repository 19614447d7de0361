"""Commands to be carried out together, by `execute`: all of them, or none.

    from distinv.calls import receive, ship

    inventory.execute([ship({"CUP": 6}), receive({"SET": 6})])

Each takes what the method of its name does, but for `timeout` and `idempotency_key`.
"""

from distinv.api import calls as _calls
from distinv.api.calls import *  # noqa: F403

__all__: list[str] = []
__all__ += _calls.__all__
