"""Selection of the client for a request: the application's own, or one for a bearer credential.

Each credential gets a separate client, which talks to the cluster under the holder's name. The
servers therefore enforce its rights, as they do for any other client. An open client keeps dialing
the servers, so the client of a refused credential is closed once no request uses it.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus

import anyio
from anyio.abc import TaskGroup

from distinv._util.messages import Message
from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient
from distinv.credentials import CREDENTIAL_PREFIX, Credential, read_credential
from distinv.errors import ConfigError, DistinvError, PermissionDenied, Unavailable
from distinv.web.cookies import credential_cookie, token_in_cookie
from distinv.web.problems import RequestError, busy

LOGGER = logging.getLogger("distinv.web")

OpenClient = Callable[[Credential], InventoryClient]
"""Factory that creates a client of the same cluster for a given credential."""

CLIENTS_MAX = 100
"""Maximum number of open clients for bearer credentials.

At the limit, the client that has been idle longest is closed to make room.
"""

_DENIAL_CHECK_S = 5.0
"""Interval at which an unused client is checked for a refusal that no request has seen."""

BEARER_CHALLENGE = {"WWW-Authenticate": 'Bearer realm="distinv"'}


class _Bearer:
    def __init__(self, token: str, client: InventoryClient) -> None:
        self.token = token
        self.client = client
        self.requests = 0
        self.was_refused = False
        self.opened = anyio.Event()
        self.problem: DistinvError | None = None
        self.end = anyio.Event()


class Access:
    def __init__(
        self, own: InventoryClient, open_client: OpenClient | None, *, needs_credential: bool
    ) -> None:
        """Set up access control. With `needs_credential`, anonymous requests are rejected."""
        self._own = own
        self._open_client = open_client
        self._needs_credential = needs_credential
        self._bearers: dict[str, _Bearer] = {}
        """Maps each bearer token to its client. The least recently used client comes first."""
        self._group: TaskGroup | None = None
        self._open: list[InventoryClient] = [own]
        self._retries_of_closed = 0

    def retries(self) -> int:
        """Return the total number of command retries by all clients, including closed ones."""
        return self._retries_of_closed + sum(map(_retries_of, self._open))

    @property
    def takes_credentials(self) -> bool:
        return self._open_client is not None or self._needs_credential

    def token_in(self, cookies: Mapping[str, str]) -> str | None:
        """Return the credential with which a browser has signed in to this cluster, or None."""
        return token_in_cookie(self._own, cookies) if self.takes_credentials else None

    def cookie_name(self, cookies: Mapping[str, str]) -> str:
        """Return the name of the cookie that `token_in` reads."""
        return credential_cookie(self._own, cookies)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept bearer credentials for the duration of the block."""
        async with anyio.create_task_group() as self._group:
            yield
            self._group.cancel_scope.cancel()
        self._group = None
        self._bearers.clear()

    @asynccontextmanager
    async def client(self, authorization: str | None) -> AsyncIterator[InventoryClient]:
        """Yield the client for a request. Raises RequestError.

        If `authorization` is None, the caller must have checked `AnonymousPolicy` first.
        """
        if authorization is None:
            yield self._own
            return
        bearer = self._bearer(authorization)
        bearer.requests += 1
        try:
            await bearer.opened.wait()
            if bearer.problem is not None:
                raise bearer.problem
            yield bearer.client
        except PermissionDenied:
            bearer.was_refused = True
            raise
        except RequestError as rejection:
            if rejection.status == HTTPStatus.UNAUTHORIZED:
                bearer.was_refused = True
            raise
        finally:
            bearer.requests -= 1
            if bearer.was_refused and not bearer.requests:
                self._close(bearer)

    def _bearer(self, authorization: str) -> _Bearer:
        token, credential = _read(authorization)
        if self._open_client is None or self._group is None:
            raise RequestError(
                501, "no_credentials", Message("This application does not accept credentials.")
            )
        bearer = self._bearers.pop(token, None)
        if bearer is None:
            self._make_room()
            bearer = _Bearer(token, self._open_client(credential))
            self._group.start_soon(self._serve, bearer)
        self._bearers[token] = bearer
        return bearer

    def _make_room(self) -> None:
        if len(self._bearers) < CLIENTS_MAX:
            return
        idle = next((bearer for bearer in self._bearers.values() if not bearer.requests), None)
        if idle is None:
            raise busy("Too many credentials are in use at the same time. Try again later.")
        self._close(idle)

    def _close(self, bearer: _Bearer) -> None:
        """Let `_serve` close the client. The next request with its credential gets a new one."""
        if self._bearers.get(bearer.token) is bearer:
            del self._bearers[bearer.token]
        bearer.end.set()

    async def _wait_for_end(self, bearer: _Bearer) -> None:
        while not bearer.end.is_set():
            with anyio.move_on_after(_DENIAL_CHECK_S):
                await bearer.end.wait()
            # The servers may have been down during the last request, or have dropped the key since.
            if not bearer.requests and _is_denied(bearer.client):
                self._close(bearer)

    async def _serve(self, bearer: _Bearer) -> None:
        """Open the client for a credential, wait until it is no longer needed, and close it.

        Opening and closing must happen in the same task.
        """
        try:
            async with bearer.client:
                bearer.opened.set()
                self._open.append(bearer.client)
                try:
                    await self._wait_for_end(bearer)
                finally:
                    self._open.remove(bearer.client)
                    self._retries_of_closed += _retries_of(bearer.client)
        except Exception as error:  # No failure of this client may affect other requests.
            LOGGER.warning("the cluster client for a bearer credential failed: %r", error)
            unknown = Unavailable("Cannot connect to the cluster with this credential.")
            bearer.problem = error if isinstance(error, DistinvError) else unknown
        finally:
            bearer.opened.set()
            self._close(bearer)


def _is_denied(client: InventoryClient) -> bool:
    driver = backend_of(client).driver
    return driver is not None and driver.session.router.is_denied


def _retries_of(client: InventoryClient) -> int:
    return client.counters()["command_retries"]


def _read(authorization: str) -> tuple[str, Credential]:
    scheme, _, token = authorization.partition(" ")
    token = token.strip().removeprefix(CREDENTIAL_PREFIX)
    if scheme.lower() != "bearer" or not token:
        raise RequestError(
            401,
            "credential_needed",
            "Only `Authorization: Bearer CREDENTIAL` is supported.",
            BEARER_CHALLENGE,
        )
    try:
        text = f"{CREDENTIAL_PREFIX}{token}".encode("ascii")
        return token, read_credential(text, "the header")
    except ConfigError, UnicodeEncodeError:
        raise RequestError(
            401,
            "credential_damaged",
            "Invalid credential. Send the complete last line of the credential file.",
            BEARER_CHALLENGE,
        ) from None
