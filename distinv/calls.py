"""Builders for the commands that `execute` applies together, as one atomic command.

Example::

    from distinv.calls import receive, ship

    inventory.execute([ship({"CUP": 6}), receive({"SET": 6})])

Each function takes the arguments of the method with the same name, except `timeout` and
`idempotency_key`. It validates them and returns a `Call`, without sending anything. The documented
results and rejections occur when the call is executed.
"""

from distinv.api import calls as _calls

# Mypy does not follow `__all__ +=`, so each topic is imported from its own module.
from distinv.api.builders.catalog import *  # noqa: F403
from distinv.api.builders.incoming import *  # noqa: F403
from distinv.api.builders.reservations import *  # noqa: F403
from distinv.api.builders.stock import *  # noqa: F403
from distinv.api.builders.stocktakes import *  # noqa: F403
from distinv.api.calls import *  # noqa: F403

__all__: list[str] = []
__all__ += _calls.__all__
