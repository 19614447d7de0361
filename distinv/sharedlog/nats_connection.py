"""One connection to one NATS server, under asyncio. It never reconnects."""

from __future__ import annotations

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

ANSWER_S = 2.0
"""A request that reaches no leader is never answered, so this adds to the time of a failover."""
NO_RESPONDERS = 503
HEADER_BYTES = 100
"""Headers count as payload. Those that distinv sends take less than this."""
_PAYLOAD_BYTES_MIN = 2_048
"""Every call of JetStream's API, and every record without commands, fits into this."""
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""OpenSSL's errors for a greeting in plain text, which differ by version."""

Json = dict[str, Any]


class JetStreamError(LogUnavailable):
    """JetStream has answered with an error."""

    def __init__(self, number: int, description: str) -> None:
        super().__init__(f"NATS JetStream: {description}")
        self.number = number


class PayloadRefused(LogUnavailable):
    """The message exceeds max_payload, and has certainly not reached a stream."""


class WrongGreeting(LogUnavailable):
    """The server may expect the other order of greeting and TLS handshake."""


class _Client(Client):
    """All use of the driver's private members. pyproject.toml pins the versions that have them."""

    info: Json
    """The server's latest INFO."""
    exceeded_max_payload = False

    async def _process_err(self, err_msg: str) -> None:
        # The driver's `last_error` is overwritten when the server closes the connection.
        self.exceeded_max_payload |= "maximum payload violation" in err_msg.lower()
        await super()._process_err(err_msg)

    async def _process_info(self, info: Json, initial_connection: bool = False) -> None:
        # An account's max_payload comes in a second INFO, after the login. The driver drops it.
        self.info = info
        await super()._process_info(info, initial_connection)

    async def _close(self, status: int, do_cbs: bool = True) -> None:
        # The driver has no public way to close without sending what is buffered. That takes for
        # ever if the server is paused, and leaves the driver's tasks running if it fails. It also
        # comes here by itself, when the connection is lost.
        self._pending_data_size = 0
        if not self.is_closed and (writer := getattr(self._transport, "_io_writer", None)):
            writer.transport.abort()
        await super()._close(status, do_cbs)


class Connection:
    """For any number of tasks. A request without an answer closes it."""

    def __init__(
        self, host: str, address: str, problem: Callable[[str], Exception], subjects: str
    ) -> None:
        """`problem` makes the error for what a change of settings would mend.

        `subjects` names those that the user needs, for the error if one is denied.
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
        """The reply subject of the last request that could exceed a max_payload."""
        self._waiting: dict[str, asyncio.Future[Msg | None]] = {}
        self._reason = "the connection was lost"
        self._denied = False

    @property
    def offers_jetstream(self) -> bool:
        return bool(self._client.info.get("jetstream"))

    @property
    def max_payload(self) -> int:
        """The lowest limit of server, account and user. A later change is not always announced."""
        announced = self._client.info.get("max_payload", 0)
        return (
            min(announced, self._client.max_payload) if announced > 0 else self._client.max_payload
        )

    async def open(self, login: dict[str, Any]) -> None:
        try:
            with self._login_scope:
                if failure := await self._log_in(login):
                    raise failure
                await self.subscribe(f"{self._inbox}.*", self._on_answer)
                with suppress(DriverError, OSError):
                    await self._client.flush()  # the second INFO precedes its answer
            if self.closing:
                raise self.error()
            if self.max_payload < _PAYLOAD_BYTES_MIN:
                raise self._problem(
                    f"NATS at {self.host} has a max_payload of {self.max_payload} bytes: "
                    "set it to 1MB (the default) or more"
                )
        except BaseException:
            self.close()
            raise
        finally:
            self._login_ended.set()

    async def _log_in(self, login: dict[str, Any]) -> Exception | None:
        """Returns the error, so that the driver's is not chained: it may quote a secret."""
        where = f"NATS at {self.host}"
        name, port = split_host(self.host)
        address = f"[{self.address}]" if ":" in self.address else self.address
        try:
            if path := login.get("user_credentials"):  # the file may have been renewed
                login = login | {"user_credentials": RawCredentials(read_credentials(path))}
            await self._client.connect(
                [f"nats://{address}:{port}"],
                tls_hostname=name,
                name="distinv",
                allow_reconnect=False,
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                pending_size=0,  # `publish` never waits
                error_cb=self._on_error,
                closed_cb=self._on_closed,
                **login,
            )
        except ConfigError as error:
            return self._problem(str(error))
        except ImportError:
            return self._problem("this login needs the package nkeys: install distinv[nats]")
        except NoServersError:
            return LogUnavailable(f"{where}: {str(self._last_error or '') or 'no answer'}")
        except TimeoutError:
            return WrongGreeting(f"{where}: no answer")
        except ssl.SSLError as error:
            if login["tls_handshake_first"] and error.reason in _NOT_TLS:
                return WrongGreeting(f"{where} does not begin with a TLS handshake")
            return self._problem(f"{where}: {error}: check NATS_CA, NATS_CERT and NATS_KEY")
        except (DriverError, OSError) as error:
            if "authorization" in str(error).lower():
                return self._problem(
                    f"{where} refuses the login: check NATS_USER and NATS_PASSWORD, NATS_TOKEN, "
                    "NATS_CREDS or NATS_NKEY"
                )
            if "expecting INFO" in str(error):  # the server has given up waiting for a handshake
                return WrongGreeting(f"{where} has closed the connection without a greeting")
            if "secure connection" in str(error).lower():
                return self._problem(f"{where} has no TLS: enable it, or unset NATS_CA, NATS_CERT")
            return LogUnavailable(f"{where}: {str(error) or 'no answer'}")
        except Exception as error:  # the driver does not check the files that it reads
            return self._problem(
                f"{where}: cannot log in ({type(error).__name__}): check NATS_CREDS and NATS_NKEY"
            )
        return None

    async def api(self, call: str, **arguments: object) -> Json:
        """Call JetStream's API."""
        body = msgspec.json.encode(arguments) if arguments else b""
        return await self.request(f"$JS.API.{call}", body)

    async def store(
        self, stream: str, subject: str, body: bytes, headers: dict[str, str] | None = None
    ) -> int:
        """Publish to a stream. Returns the message's sequence number."""
        answer = await self.request(subject, body, headers)
        if answer.get("stream") != stream or not isinstance(answer.get("seq"), int):
            raise LogUnavailable(f"NATS: something else than the stream {stream} answers {subject}")
        return int(answer["seq"])

    async def request(
        self, subject: str, body: bytes, headers: dict[str, str] | None = None
    ) -> Json:
        # The driver's own requests go on waiting when the connection is lost.
        loop = asyncio.get_running_loop()
        # Random, so that whoever sees one answer cannot send the next.
        reply = f"{self._inbox}.{secrets.token_hex(12)}"
        size = len(body) + (HEADER_BYTES if headers else 0)
        if size > self.max_payload:
            raise PayloadRefused(f"NATS at {self.host}: the message exceeds max_payload")
        if size > _PAYLOAD_BYTES_MIN:
            self._last_large = reply
        future = self._waiting[reply] = loop.create_future()
        timer = loop.call_later(ANSWER_S, self.close, "no answer; JetStream may have no leader")
        try:
            await self.publish(subject, body, reply, headers)
            message = await future
        finally:
            timer.cancel()
            del self._waiting[reply]
        if message is None:
            # The server has read nothing from the offending message on, which is this or an
            # earlier one.
            if self._client.exceeded_max_payload and reply == self._last_large:
                raise PayloadRefused(f"NATS at {self.host}: the message exceeds max_payload")
            raise self.error()
        if not message.data:
            raise JetStreamError(NO_RESPONDERS, "the stream has no leader, or does not exist")
        try:
            answer: Json = msgspec.json.decode(message.data, type=dict)
        except msgspec.DecodeError:
            raise LogUnavailable(f"NATS: something else than JetStream answers {subject}") from None
        if error := answer.get("error"):
            raise JetStreamError(error.get("err_code", 0), error.get("description", ""))
        return answer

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
        """Returns what ends the subscription."""
        try:
            subscription = await self._client.subscribe(subject, cb=receive)
        except (DriverError, OSError):
            self.close()
            raise self.error() from None

        async def unsubscribe() -> None:
            if self.closing is None:
                with suppress(DriverError, OSError):
                    await subscription.unsubscribe()

        return unsubscribe

    def error(self) -> Exception:
        """Why it is closed."""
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
        await self._login_ended.wait()  # the driver would go on connecting after it is closed
        with suppress(Exception):  # it may never have been open
            async with asyncio.timeout(ANSWER_S):
                await self._client.close()

    async def _on_answer(self, message: Msg) -> None:
        future = self._waiting.get(message.subject)
        if future is not None and not future.done():
            future.set_result(message)

    async def _on_error(self, error: Exception) -> None:
        self._last_error = error
        if "permissions violation" in str(error).lower():
            self._denied = True
            self.close(f"{error}: allow {self._subjects}")

    async def _on_closed(self) -> None:
        self.close()
