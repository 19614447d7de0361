"""Plugins of every kind. The one at the place that $TYPO names raises AttributeError."""

import asyncio
import os
from threading import Thread
from typing import Any

from distinv import hookimpl
from distinv.election.bully import Bully
from distinv.multicast.group import GroupMulticast
from distinv.transport.udp import open_udp


def reach(place: str) -> None:
    if os.environ.get("TYPO") == place:
        raise AttributeError(place)


class Election(Bully):
    def __init__(self, context: Any) -> None:
        reach("election factory")
        super().__init__(context)
        self.is_new = True

    def on_leader(self, leader: Any, ballot: Any, now: int) -> Any:
        reach("election callback")
        return super().on_leader(leader, ballot, now)

    def deadline(self) -> int | None:
        if self.is_new:
            self.is_new = False
            reach("election timer")
        return super().deadline()

    def describe_message(self, body: bytes, name_of: Any) -> str:
        reach("election description")
        return "MESSAGE"


class Multicast(GroupMulticast):
    def __init__(self, context: Any) -> None:
        reach("multicast factory")
        super().__init__(context)
        self.is_new = True

    def on_send(self, peers: Any, body: bytes, now: int) -> Any:
        reach("multicast callback")
        return super().on_send(peers, body, now)

    def deadline(self) -> int | None:
        if self.is_new:
            self.is_new = False
            reach("multicast timer")
        return super().deadline()


class Observer:
    def __init__(self, context: Any) -> None:
        reach("observer factory")

    def on_events(self, events: Any) -> None:
        reach("observer callback")


async def open_transport(context: Any) -> Any:
    reach("transport factory")
    if context.server:
        asyncio.get_running_loop().call_soon(reach, "transport timer")
    return await open_udp(context)


async def open_with_thread(context: Any) -> Any:
    thread = Thread(target=reach, args=["transport thread"])
    thread.start()
    thread.join()
    return await open_udp(context)


async def open_log(context: Any) -> Any:
    reach("log factory")


@hookimpl
def distinv_elections() -> dict[str, Any]:
    reach("election hook")
    return {"typo": Election}


@hookimpl
def distinv_multicasts() -> dict[str, Any]:
    return {"typo": Multicast}


@hookimpl
def distinv_transports() -> dict[str, Any]:
    return {"typo": open_transport}


@hookimpl
def distinv_logs() -> dict[str, Any]:
    return {"typo": open_log}


@hookimpl
def distinv_observers() -> dict[str, Any]:
    reach("observer hook")
    return {"typo": Observer}
