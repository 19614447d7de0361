"""Interrupt a blocking call to a real server at a chosen step, as a signal handler does."""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal
from attrs import evolve

from distinv import Cluster
from distinv.testing.cluster import quick
from distinv.testing.ports import free_port
from distinv.transport.api import Address


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Address]:
    config = evolve(quick(), network=evolve(quick().network, beacon_port=free_port()))
    cluster = Cluster("shop", data_dir=tmp_path, expect=1, bind="127.0.0.1:0", config=config)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(cluster):
        portal.call(cluster.ready)
        yield cluster.address


def trace(call: Callable[[], object], on_step: Callable[[str], None]) -> None:
    """Run `call`, and report the points where Python runs signal handlers, by function name."""

    def profile(frame: FrameType, event: str, argument: Any) -> None:
        if event == "c_return" and argument.__name__ == "__enter__":
            return  # Python runs no handler between acquiring a lock and entering its `with` block.
        if event in ("call", "c_return") and frame.f_globals["__name__"].startswith("distinv."):
            on_step(frame.f_code.co_qualname)

    gc.disable()  # A finalizer would swallow an interruption.
    sys.setprofile(profile)
    try:
        call()
    finally:
        sys.setprofile(None)
        gc.enable()


def direct_steps(call: Callable[[], object]) -> list[str]:
    """Repeat a call until it completes without waking the loop, and return its steps."""
    for _ in range(200):
        steps: list[str] = []
        trace(call, steps.append)
        if "LoopThread._wake_up" not in steps:
            return steps
    raise AssertionError("every call needed the event loop")


def interrupt_in(function: str, call: Callable[[], object], handler: Callable[[], object]) -> int:
    """Repeat a call until `handler` has run inside `function`. Return the number of calls."""
    handlers = [handler]

    def on_step(name: str) -> None:
        if name == function and handlers:
            handlers.pop()()

    for calls in range(1, 200):
        with suppress(KeyboardInterrupt):
            trace(call, on_step)
        if not handlers:
            return calls
    raise AssertionError(f"{function} never ran on this thread")


def press_ctrl_c() -> None:
    raise KeyboardInterrupt
