from distinv.api.builders.catalog import *  # noqa: F403
from distinv.api.builders.reservations import *  # noqa: F403
from distinv.api.builders.stock import *  # noqa: F403
from distinv.api.builders.stocktakes import *  # noqa: F403
from distinv.api.calls import *  # noqa: F403
