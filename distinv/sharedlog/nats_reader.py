"""Read a JetStream stream through a push consumer, and detect when the consumer stops working.

Other clients can publish to the consumer's inbox. Only JetStream can set an acknowledgement reply
subject, so that subject identifies real records. Any client can forge a status message, so status
messages are treated only as hints.
"""

import asyncio
import re
import secrets
import time
from collections import deque
from contextlib import suppress

from nats.aio.msg import Msg

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.api import Deliver, LogRecord
from distinv.sharedlog.nats_connection import Connection

_HEARTBEAT_NS = 500_000_000
_HEARTBEAT_STATUS = "100"
_SILENCE_S = 2.0
"""Time without a message (four heartbeats) after which the consumer is assumed to be lost."""
_BEHIND_HEARTBEATS_MAX = 4
_CLEAN_UP_NS = 30_000_000_000
"""Time after which JetStream removes a consumer that has no subscriber."""
_BATCH_RECORDS = 256


class NatsReader:
    """The state of one `follow` call. JetStream's flow control limits the read-ahead."""

    def __init__(self, connection: Connection, stream: str, first: int) -> None:
        self._connection = connection
        self._stream = stream
        self._next = max(first, 1)
        self._name = secrets.token_hex(12)
        consumer = rf"(?:[^.\s]{{1,255}}\.[^.\s]{{1,255}}\.)?{re.escape(stream)}\.{self._name}"
        # [domain.account.]stream.consumer.attempts.index.count.time.pending
        self._ack = re.compile(rf"\$JS\.ACK\.{consumer}\.\d+\.(\d+)\.(\d+)\.(\d+)\.")
        self._flow_control = re.compile(rf"\$JS\.FC\.{consumer}\.[\w-]{{1,64}}", re.ASCII)
        self._check_at = 0.0
        self._received = 0
        self._behind = 0
        """Number of consecutive heartbeats at which this reader was lagging behind the stream."""
        self._queue: deque[Msg] = deque()
        self._changed = asyncio.Event()

    async def run(self, deliver: Deliver) -> None:
        connection, name = self._connection, self._name
        unsubscribe = await connection.subscribe(f"_INBOX.{name}", self._on_message)
        connection.on_close.append(self._changed.set)
        try:
            await self._create_consumer(name)
            while True:
                await self._wait()
                if not self._ack.match(self._queue[0].reply):
                    await self._on_status(self._queue.popleft())
                elif records := self._take_records():
                    await deliver(records)
        finally:
            connection.on_close.remove(self._changed.set)
            # Delete the consumer, since an account may allow only a few. The reply is not awaited.
            with suppress(ConfigError, LogUnavailable):
                await connection.publish(
                    f"$JS.API.CONSUMER.DELETE.{self._stream}.{name}", reply=f"_INBOX.{name}"
                )
            await unsubscribe()

    async def _create_consumer(self, name: str) -> None:
        config = {
            "name": name,
            "deliver_subject": f"_INBOX.{name}",
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self._next,
            "ack_policy": "none",
            "flow_control": True,
            "idle_heartbeat": _HEARTBEAT_NS,
            "inactive_threshold": _CLEAN_UP_NS,
            "mem_storage": True,
            "num_replicas": 1,
        }
        await self._connection.api(
            f"CONSUMER.CREATE.{self._stream}.{name}", stream_name=self._stream, config=config
        )

    async def _on_message(self, message: Msg) -> None:
        is_status = "Status" in (message.headers or {})
        if (
            self._ack.match(message.reply)
            or self._flow_control.fullmatch(message.reply)
            or (is_status and not self._queue)  # Do not let heartbeats pile up.
        ):
            self._queue.append(message)
            self._changed.set()

    async def _wait(self) -> None:
        if not self._queue and not self._connection.closing:
            self._changed.clear()
            timer = asyncio.get_running_loop().call_later(_SILENCE_S, self._changed.set)
            try:
                await self._changed.wait()
            finally:
                timer.cancel()
            # Without a message, either the timer has expired or the connection is already closing.
            if not self._queue:
                self._connection.close(f"no records or heartbeats from the stream {self._stream}")
        if self._connection.closing:
            raise self._connection.error()

    def _take_records(self) -> list[LogRecord]:
        records: list[LogRecord] = []
        while self._queue and len(records) < _BATCH_RECORDS:
            if not (ack := self._ack.match(self._queue[0].reply)):
                break
            message = self._queue.popleft()
            index, count, time_ns = map(int, ack.groups())
            self._received += 1
            if count != self._received:
                raise LogUnavailable("NATS dropped a message or restarted the consumer")
            if index >= self._next:  # A lagging replica may start too early.
                records.append(LogRecord(index, time_ns // 1_000, message.data))
                self._next = index + 1
        self._behind = 0
        return records

    async def _on_status(self, message: Msg) -> None:
        headers = message.headers or {}
        # Replying to any other subject would let the sender publish with this user's permissions.
        flow_control = message.reply or headers.get("Nats-Consumer-Stalled", "")
        if self._flow_control.fullmatch(flow_control):
            await self._connection.publish(flow_control)
            return
        if headers.get("Status") != _HEARTBEAT_STATUS:
            # This call raises if the consumer is gone.
            await self._connection.api(f"CONSUMER.INFO.{self._stream}.{self._name}")
            return
        # Any client can forge heartbeats, so they cause at most two checks per interval.
        if time.monotonic() < self._check_at:
            return
        self._check_at = time.monotonic() + _HEARTBEAT_NS / 2e9
        # A replica that is cut off from its leader keeps sending heartbeats.
        info = await self._connection.api(f"STREAM.INFO.{self._stream}")
        self._behind = self._behind + 1 if info["state"]["last_seq"] >= self._next else 0
        if self._behind > _BEHIND_HEARTBEATS_MAX:
            raise LogUnavailable(f"NATS is not delivering the new records of {self._stream}")
