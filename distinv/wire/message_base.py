"""The base class of all messages, and the bounds that several groups of them share."""

from typing import Annotated

import msgspec
from msgspec import Meta

from distinv._util.field_types import ITEMS_MAX, Number

MANY = Meta(max_length=ITEMS_MAX)
FORMER_IDS_MAX = 4
FormerIds = Annotated[tuple[Number, ...], Meta(max_length=FORMER_IDS_MAX)]


class BaseMessage(msgspec.Struct, frozen=True, array_like=True):
    pass
