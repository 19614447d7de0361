"""The former module of `Reason`. Exceptions that were pickled by 0.2.0 refer to it."""

from distinv.inventory.protocol.rejections import Reason as Reason
