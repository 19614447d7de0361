"""A single asyncio connection to one NATS server. It never reconnects."""

import asyncio
import secrets
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import anyio
import msgspec
from nats.aio.client import Client, RawCredentials
from nats.aio.msg import Msg
from nats.errors import Error as DriverError
from nats.errors import NoServersError

from distinv.errors import ConfigError, LogUnavailable
from distinv.sharedlog.nats_settings import read_credentials, split_host

RESPONSE_TIMEOUT_S = 2.0
"""Time to wait for the reply to a request.

A longer timeout would slow down recovery when NATS changes its leader.
"""
NO_RESPONDERS = 503
HEADER_BYTES = 100
"""Upper bound on the size of distinv's message headers, which count toward the payload."""
_PAYLOAD_BYTES_MIN = 2_048
"""Smallest usable max_payload.

It is large enough for any JetStream API call, and for any record that contains no commands.
"""
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""Errors that different OpenSSL versions report when they receive a plain-text greeting."""

Json = dict[str, Any]


class JetStreamError(LogUnavailable):
    """An error response from JetStream."""

    def __init__(self, number: int, description: str) -> None:
        super().__init__(f"NATS JetStream: {description}")
        self.number = number


class PayloadRejected(LogUnavailable):
    """The message exceeds max_payload and has definitely not reached a stream."""


class WrongGreeting(LogUnavailable):
    """Login failed, possibly because the client and server disagree on when to start TLS."""


class _Client(Client):
    """Contains all uses of the driver's private API.

    pyproject.toml pins the compatible versions.
    """

    info: Json
    """The latest INFO message from the server."""
    exceeded_max_payload = False

    async def _process_err(self, err_msg: str) -> None:
        # The driver's `last_error` is overwritten when the server closes the connection.
        self.exceeded_max_payload |= "maximum payload violation" in err_msg.lower()
        await super()._process_err(err_msg)

    async def _process_info(self, info: Json, initial_connection: bool = False) -> None:
        # An account's max_payload arrives in a second INFO after the login, which the driver
        # ignores.
        self.info = info
        await super()._process_info(info, initial_connection)

    async def _close(self, status: int, do_cbs: bool = True) -> None:
        # The driver has no public way to close without flushing its buffer. Flushing hangs if the
        # server is paused, and leaks the driver's tasks if it fails. The driver also calls this
        # method when the connection is lost.
        self._pending_data_size = 0
        if not self.is_closed and (writer := getattr(self._transport, "_io_writer", None)):
            writer.transport.abort()
        await super()._close(status, do_cbs)


class Connection:
    """A NATS connection that tasks can share. It closes when a request times out."""

    def __init__(
        self, host: str, address: str, problem: Callable[[str], Exception], subjects: str
    ) -> None:
        """Create an unopened connection.

        `problem` builds the exception for errors that a configuration change would fix. `subjects`
        describes the required subjects, for use in permission errors.
        """
        self._subjects = subjects
        self.host = host
        self.address = address
        self.closing: asyncio.Task[None] | None = None
        self.on_close: list[Callable[[], None]] = []
        self._problem = problem
        self._client = _Client()
        self._login_scope = anyio.CancelScope()
        self._login_ended = asyncio.Event()
        self._last_error: Exception | None = None
        self._inbox = self._client.new_inbox()
        self._last_large = ""
        """Reply subject of the most recent large request.

        Used to identify the request that failed when NATS reports an oversized message.
        """
        self._waiting: dict[str, asyncio.Future[Msg | None]] = {}
        self._reason = "the connection was lost"
        self._denied = False

    @property
    def server_id(self) -> str:
        return str(self._client.info.get("server_id", ""))

    @property
    def offers_jetstream(self) -> bool:
        return bool(self._client.info.get("jetstream"))

    @property
    def max_payload(self) -> int:
        """Maximum message size: the lowest of the limits for the server, the account and the user.

        The value may be outdated, because NATS does not always announce a change.
        """
        announced: int = self._client.info.get("max_payload", 0)
        if announced > 0:
            return min(announced, self._client.max_payload)
        return self._client.max_payload

    async def open(self, login: dict[str, Any]) -> None:
        """Log in and subscribe to replies. Any failure closes the connection."""
        try:
            with self._login_scope:
                if failure := await self._log_in(login):
                    raise failure
                await self.subscribe(f"{self._inbox}.*", self._on_reply)
                with suppress(DriverError, OSError):
                    await self._client.flush()  # The second INFO arrives before the reply.
            # A call of `close` cancels the login scope, which ends without an exception.
            if self.closing:
                raise self.error()
            if self.max_payload < _PAYLOAD_BYTES_MIN:
                raise self._problem(
                    f"NATS at {self.host} has a max_payload of only {self.max_payload} bytes; "
                    "set it to 1MB (the default) or more"
                )
        except BaseException:
            self.close()
            raise
        finally:
            self._login_ended.set()

    async def _log_in(self, login: dict[str, Any]) -> Exception | None:
        """Log in, and return any error instead of raising it.

        This avoids chaining the driver's exception, which may contain a secret.
        """
        name, port = split_host(self.host)
        address = f"[{self.address}]" if ":" in self.address else self.address
        try:
            if path := login.get("user_credentials"):  # The file may have been renewed.
                login = login | {"user_credentials": RawCredentials(read_credentials(path))}
            await self._client.connect(
                [f"nats://{address}:{port}"],
                tls_hostname=name,
                name="distinv",
                allow_reconnect=False,
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                pending_size=0,  # Keep `publish` from blocking.
                error_cb=self._on_error,
                closed_cb=self._on_closed,
                **login,
            )
        except Exception as error:
            return self._explain_login_failure(error, login)
        return None

    def _explain_login_failure(self, error: Exception, login: dict[str, Any]) -> Exception:
        """Translate an exception from the driver into one that says what to do.

        A retry may cure LogUnavailable, and the other order of the TLS handshake may cure
        WrongGreeting. All other failures need a change of the configuration.
        """
        where = f"NATS at {self.host}"
        if isinstance(error, ConfigError):
            return self._problem(str(error))
        if isinstance(error, ImportError):
            return self._problem(
                "this login method requires the package nkeys; install distinv[nats]"
            )
        if isinstance(error, NoServersError):  # The driver reported the cause to `_on_error`.
            cause = str(self._last_error or "")
            return LogUnavailable(f"{where}: {cause or 'no response'}")
        if isinstance(error, TimeoutError):  # Each side may be waiting for the other to begin.
            return WrongGreeting(f"{where}: no response")
        if isinstance(error, ssl.SSLError):
            if login["tls_handshake_first"] and error.reason in _NOT_TLS:
                return WrongGreeting(f"{where} does not begin with a TLS handshake")
            return self._problem(f"{where}: {error}; check NATS_CA, NATS_CERT and NATS_KEY")
        if isinstance(error, DriverError | OSError):
            return self._explain_driver_message(str(error))
        # The driver does not validate the files that it reads. The message may quote a secret.
        return self._problem(
            f"{where}: cannot log in ({type(error).__name__}); check NATS_CREDS and NATS_NKEY"
        )

    def _explain_driver_message(self, message: str) -> Exception:
        """Translate the login failures that the driver distinguishes only by their wording."""
        where = f"NATS at {self.host}"
        if "authorization" in message.lower():
            return self._problem(
                f"{where} rejected the login; check NATS_USER and NATS_PASSWORD, NATS_TOKEN, "
                "NATS_CREDS or NATS_NKEY"
            )
        if "expecting INFO" in message:  # The server timed out waiting for a handshake.
            return WrongGreeting(f"{where} closed the connection without a greeting")
        if "secure connection" in message.lower():
            return self._problem(
                f"{where} does not offer TLS; enable it, or unset NATS_CA and NATS_CERT"
            )
        return LogUnavailable(f"{where}: {message or 'no response'}")

    async def api(self, call: str, **arguments: object) -> Json:
        """Call JetStream's API."""
        body = msgspec.json.encode(arguments) if arguments else b""
        return await self.request(f"$JS.API.{call}", body)

    async def store(
        self, stream: str, subject: str, body: bytes, headers: dict[str, str] | None = None
    ) -> int:
        """Publish a message to a stream and return its sequence number."""
        response = await self.request(subject, body, headers)
        if response.get("stream") != stream or not isinstance(response.get("seq"), int):
            raise LogUnavailable(
                f"NATS: the reply on {subject} did not come from the stream {stream}"
            )
        return int(response["seq"])

    async def request(
        self, subject: str, body: bytes, headers: dict[str, str] | None = None
    ) -> Json:
        # The driver's own request method keeps waiting after the connection is lost.
        loop = asyncio.get_running_loop()
        # The subject is random, so that a client that sees one reply cannot forge the next.
        reply = f"{self._inbox}.{secrets.token_hex(12)}"
        size = len(body) + (HEADER_BYTES if headers else 0)
        if size > self.max_payload:
            raise PayloadRejected(f"NATS at {self.host}: the message exceeds max_payload")
        # A smaller request fits every limit that `open` accepts, so it is never the oversized one.
        if size > _PAYLOAD_BYTES_MIN:
            self._last_large = reply
        future = self._waiting[reply] = loop.create_future()
        timer = loop.call_later(
            RESPONSE_TIMEOUT_S, self.close, "no response; JetStream may have no leader"
        )
        try:
            await self.publish(subject, body, reply, headers)
            message = await future
        finally:
            timer.cancel()
            del self._waiting[reply]
        # `close` ends every waiting request with None.
        if message is None:
            # The server discarded the oversized message and everything after it. The last large
            # request is either that message or a later one.
            if self._client.exceeded_max_payload and reply == self._last_large:
                raise PayloadRejected(f"NATS at {self.host}: the message exceeds max_payload")
            raise self.error()
        # NATS itself replies with an empty message if nothing is subscribed to the subject.
        if not message.data:
            raise JetStreamError(NO_RESPONDERS, "the stream has no leader or does not exist")
        try:
            response: Json = msgspec.json.decode(message.data, type=dict)
        except msgspec.DecodeError:
            raise LogUnavailable(
                f"NATS: the reply on {subject} did not come from JetStream"
            ) from None
        if error := response.get("error"):
            raise JetStreamError(error.get("err_code", 0), error.get("description", ""))
        return response

    async def publish(
        self,
        subject: str,
        body: bytes = b"",
        reply: str = "",
        headers: dict[str, str] | None = None,
    ) -> None:
        if self.closing is None:
            with suppress(DriverError, OSError):
                return await self._client.publish(subject, body, reply, headers)
        self.close()
        raise self.error()

    async def subscribe(
        self, subject: str, receive: Callable[[Msg], Awaitable[None]]
    ) -> Callable[[], Awaitable[None]]:
        """Subscribe to a subject, and return a function that unsubscribes."""
        try:
            subscription = await self._client.subscribe(subject, cb=receive)
        except DriverError, OSError:
            self.close()
            raise self.error() from None

        async def unsubscribe() -> None:
            if self.closing is None:
                with suppress(DriverError, OSError):
                    await subscription.unsubscribe()

        return unsubscribe

    def error(self) -> Exception:
        """Return an exception that explains why the connection is closed."""
        text = f"NATS at {self.host}: {self._reason}"
        return self._problem(text) if self._denied else LogUnavailable(text)

    def close(self, reason: str = "") -> None:
        if self.closing is not None:
            return
        self._reason = reason or self._reason
        self._login_scope.cancel()
        self.closing = asyncio.create_task(self._close())
        for future in self._waiting.values():
            if not future.done():
                future.set_result(None)
        for callback in self.on_close:
            callback()

    async def _close(self) -> None:
        await self._login_ended.wait()  # Otherwise the driver keeps connecting after the close.
        with suppress(Exception):  # The client may never have connected.
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                await self._client.close()

    async def _on_reply(self, message: Msg) -> None:
        future = self._waiting.get(message.subject)
        if future is not None and not future.done():
            future.set_result(message)

    async def _on_error(self, error: Exception) -> None:
        self._last_error = error
        if "permissions violation" in str(error).lower():
            self._denied = True
            self.close(f"{error}; allow {self._subjects}")

    async def _on_closed(self) -> None:
        self.close()
