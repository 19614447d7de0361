"""The objects that the parts of one till share."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import TypeVar, TypeVarTuple

from attrs import frozen

from distinv.api.backend import Backend
from distinv.api.till_references import reference_of
from distinv.till.clock import TillClock
from distinv.till.journal import Journal

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

LOGGER = logging.getLogger("distinv.till")


@frozen
class Context:
    backend: Backend
    name: str
    location: str
    journal: Journal
    clock: TillClock

    def reference(self, number: str) -> str:
        return reference_of(self.name, number)

    async def on_disk(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Call a method of the journal without blocking an event loop."""
        return await self.backend.run_blocking(partial(work, *arguments))
