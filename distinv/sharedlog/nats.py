"""The log "nats": two JetStream streams (docs/log-services.md). Needs `distinv[nats]`.

One stream holds the records: their indexes are its sequence numbers. The other holds the blobs,
one subject each. It is created last, so the log exists if that stream does.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import re
from base64 import b64decode
from collections.abc import Sequence
from functools import partial

import anyio

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.api import Deliver, LogContext, SharedLog
from distinv.sharedlog.hosts import Hosts
from distinv.sharedlog.nats_connection import NO_RESPONDERS, Connection, JetStreamError, Json
from distinv.sharedlog.nats_reader import NatsReader
from distinv.sharedlog.nats_settings import Settings, read_settings, split_host
from distinv.sharedlog.nats_warnings import stream_warnings, sync_warnings

logger = logging.getLogger("distinv.sharedlog")

# JetStream's error codes.
_NO_MESSAGE = 10037
_STREAM_EXISTS = 10058
_NO_STREAM = 10059
_NOT_CLUSTERED = 10074
_SUBJECT_TAKEN = (10071, 10164)
_ACCOUNT_WITHOUT_JETSTREAM = 10039
_NO_JETSTREAM = (NO_RESPONDERS, 10076)
"""Also from a server that is shutting down."""
_CANNOT_CREATE = (10027, 10052, 10065, _NOT_CLUSTERED, 10113)
"""Too many streams, invalid settings, overlapping subjects, no cluster, max_bytes required."""


async def open_nats(context: LogContext) -> SharedLog:
    """A `LogFactory`."""
    log = NatsLog(read_settings(context.url), context.name)
    if anyio.get_cancelled_exc_class() is asyncio.CancelledError:
        return log
    from distinv.sharedlog.threaded import ThreadedLog  # imports trio

    return ThreadedLog(log)


def stream_names(name: str) -> tuple[str, str]:
    """The streams of a log's records and blobs."""
    return f"distinv_{_token(name)}_records", f"distinv_{_token(name)}_blobs"


def _token(name: str) -> str:
    """A log's name as a part of a subject, and of a directory's name on any file system."""
    if re.fullmatch(r"[a-z0-9-]{1,40}", name):
        return name
    readable = re.sub(r"[^a-z0-9]+", "-", name.lower())[:20]
    return f"{readable}_{hashlib.sha256(name.encode()).hexdigest()[:24]}"


class NatsLog:
    """A `SharedLog` for asyncio. All calls share one connection."""

    def __init__(self, settings: Settings, name: str) -> None:
        self._settings = settings
        self._name = name
        self._records, self._blobs = stream_names(name)
        self._prefix = f"distinv.{_token(name)}"
        self._hosts = Hosts(settings.hosts)
        self._current: Connection | None = None
        self._connections: list[Connection] = []
        """All that have not finished closing."""
        self._has_worked = False
        self._closed = False

    async def append(self, payload: bytes) -> int:
        answer = await (await self._connect()).request(f"{self._prefix}.records", payload)
        self._has_worked = True
        return int(answer["seq"])

    async def follow(self, first: int, deliver: Deliver) -> None:
        await NatsReader(await self._connect(), self._records, first).run(deliver)

    async def last_index(self) -> int:
        info = await self._ask("INFO", self._records)
        return int(info["state"]["last_seq"]) if info else 0

    async def trim(self, before: int) -> None:
        if before > 1:  # to JetStream, 0 means everything
            await self._ask("PURGE", self._records, seq=before)

    async def put(self, name: str, data: bytes) -> None:
        if await self._ask("INFO", self._blobs) is None:
            await self._create(self._records, subjects=[f"{self._prefix}.records"])
            subjects = [self._subject("*"), f"{self._prefix}.barrier"]
            await self._create(self._blobs, subjects=subjects, max_msgs_per_subject=1)
        only_first = {"Nats-Expected-Last-Subject-Sequence": "0"}
        try:
            await (await self._connect()).request(self._subject(name), data, only_first)
        except JetStreamError as error:
            # The first writer's blob may not be committed yet.
            if error.number not in _SUBJECT_TAKEN or not await self._list(name):
                raise

    async def get(self, name: str) -> bytes | None:
        try:
            answer = await self._ask("MSG.GET", self._blobs, last_by_subj=self._subject(name))
        except JetStreamError as error:
            if error.number != _NO_MESSAGE:
                raise
            if not await self._list(name):
                return None
            answer = await self._ask("MSG.GET", self._blobs, last_by_subj=self._subject(name))
        return b64decode(answer["message"].get("data", "")) if answer else None

    async def names(self) -> Sequence[str]:
        return await self._list("*") if await self._ask("INFO", self._blobs) else []

    async def delete(self, name: str) -> None:
        await self._ask("PURGE", self._blobs, filter=self._subject(name))

    async def warnings(self) -> Sequence[str]:
        found: list[str] = []
        for stream in (self._records, self._blobs):
            if info := await self._ask("INFO", stream):
                found += stream_warnings(info["config"], blobs=stream == self._blobs)
        return found + await sync_warnings(self._settings.monitors)

    async def destroy(self) -> None:
        await self._ask("DELETE", self._blobs)
        await self._ask("DELETE", self._records)

    async def aclose(self) -> None:
        self._closed = True
        for connection in self._connections:
            connection.close("the log is closed")
        if tasks := [each.closing for each in self._connections if each.closing]:
            with anyio.CancelScope(shield=True):
                await asyncio.wait(tasks)

    def _subject(self, blob: str) -> str:
        return f"{self._prefix}.blobs.{blob}"

    async def _list(self, pattern: str) -> list[str]:
        """Names of blobs. A former leader may answer, so the answer must include a new write."""
        connection = await self._connect()
        barrier = await connection.request(f"{self._prefix}.barrier", b"")
        info = await connection.api(
            f"STREAM.INFO.{self._blobs}", subjects_filter=self._subject(pattern)
        )
        if info["state"]["last_seq"] < barrier["seq"]:
            raise LogUnavailable(f"the NATS stream {self._blobs} is changing its leader")
        return [subject.rpartition(".")[2] for subject in info["state"].get("subjects") or ()]

    async def _ask(self, call: str, stream: str, **arguments: object) -> Json | None:
        """Call a stream's leader. None if there is no such stream."""
        connection = await self._connect()
        try:
            answer = await connection.api(f"STREAM.{call}.{stream}", **arguments)
        except JetStreamError as error:
            disabled = error.number in _NO_JETSTREAM and not connection.offers_jetstream
            if disabled or error.number == _ACCOUNT_WITHOUT_JETSTREAM:
                connection.close()
                raise self._problem(
                    f"NATS at {connection.host} has no JetStream: enable it for the server "
                    "(nats-server --jetstream) and for the account"
                ) from None
            if error.number == _NO_STREAM:
                # A server that is still loading the stream says so, too. Only the leader of the
                # whole cluster answers this second question.
                listed = await connection.api("STREAM.NAMES", subject=f"{self._prefix}.>")
                if stream not in (listed.get("streams") or ()):
                    return None
            elif error.number != _NO_MESSAGE:
                connection.close(str(error))  # this server may be cut off from the others
            raise
        if "cluster" in answer and not answer["cluster"].get("leader"):
            raise LogUnavailable(f"the NATS stream {stream} has no leader")
        return answer

    async def _create(self, stream: str, **config: object) -> None:
        connection, wanted = await self._connect(), self._settings.replicas
        for replicas in [wanted] if wanted else [3, 1]:
            try:
                await connection.api(
                    f"STREAM.CREATE.{stream}",
                    name=stream,
                    description=f"distinv log {self._name}",
                    num_replicas=replicas,
                    storage="file",
                    retention="limits",
                    discard="new",
                    deny_delete=True,
                    **config,
                )
            except JetStreamError as error:
                if error.number == _NOT_CLUSTERED and not wanted:
                    continue
                if error.number in _CANNOT_CREATE:
                    raise self._problem(
                        f"cannot create the stream {stream}: {error}: check replicas in the URL, "
                        "and the account's limits and other streams"
                    ) from None
                if error.number != _STREAM_EXISTS:
                    raise
            else:
                logger.info("created the NATS stream %s, replicas: %d", stream, replicas)
            return

    async def _connect(self) -> Connection:
        if self._current is not None:
            if not self._current.closing:
                return self._current
            self._hosts.try_last(self._current.host, self._current.address)
            self._current = None
        connection = await self._hosts.connect(self._connect_to_host)
        if self._current is None or self._current.closing:
            self._current = connection
        else:
            connection.close()  # another call was faster
        return self._current

    async def _connect_to_host(self, host: str) -> Connection:
        return await self._hosts.connect_by_name(
            host, split_host(host)[0], partial(self._open, host)
        )

    async def _open(self, host: str, address: str) -> Connection:
        if self._closed:
            raise LogUnavailable("the log is closed")
        connection = Connection(host, address, self._problem)
        self._connections = [c for c in self._connections if not (c.closing and c.closing.done())]
        self._connections.append(connection)
        await connection.open(self._settings.login)
        return connection

    def _problem(self, text: str) -> Exception:
        """Settings that have worked before are no reason to stop a server."""
        return LogUnavailable(text) if self._has_worked else ConfigError(text)
