"""Selection of the client for a request: the application's own, or one for a bearer credential.

Each credential gets a separate client, which talks to the cluster under the holder's name. The
servers therefore enforce its rights, as they do for any other client.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

import anyio
from anyio.abc import TaskGroup

from distinv.client.client import InventoryClient
from distinv.credentials import CREDENTIAL_PREFIX, Credential, read_credential
from distinv.errors import ConfigError, DistinvError, Unavailable
from distinv.web.cookies import credential_cookie, token_in_cookie
from distinv.web.problems import RequestError, busy

LOGGER = logging.getLogger("distinv.web")

OpenClient = Callable[[Credential], InventoryClient]
"""Factory that creates a client of the same cluster for a given credential."""

CLIENTS_MAX = 100
"""Maximum number of open clients for bearer credentials.

At the limit, the client that has been idle longest is closed to make room.
"""

BEARER_CHALLENGE = {"WWW-Authenticate": 'Bearer realm="distinv"'}


class _Bearer:
    def __init__(self, client: InventoryClient) -> None:
        self.client = client
        self.requests = 0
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
        finally:
            bearer.requests -= 1

    def _bearer(self, authorization: str) -> _Bearer:
        token, credential = _read(authorization)
        if self._open_client is None or self._group is None:
            raise RequestError(
                501, "no_credentials", "This application does not accept credentials."
            )
        bearer = self._bearers.pop(token, None)
        if bearer is None:
            self._make_room()
            bearer = _Bearer(self._open_client(credential))
            self._group.start_soon(self._serve, token, bearer)
        self._bearers[token] = bearer
        return bearer

    def _make_room(self) -> None:
        if len(self._bearers) < CLIENTS_MAX:
            return
        idle = next((each for each, one in self._bearers.items() if not one.requests), None)
        if idle is None:
            raise busy("Too many credentials are in use at the same time. Try again later.")
        self._bearers.pop(idle).end.set()

    async def _serve(self, token: str, bearer: _Bearer) -> None:
        """Open the client for a credential, wait until it is no longer needed, and close it.

        Opening and closing must happen in the same task.
        """
        try:
            async with bearer.client:
                bearer.opened.set()
                self._open.append(bearer.client)
                try:
                    await bearer.end.wait()
                finally:
                    self._open.remove(bearer.client)
                    self._retries_of_closed += _retries_of(bearer.client)
        except Exception as error:  # No failure of this client may affect other requests.
            LOGGER.warning("the cluster client for a bearer credential failed: %r", error)
            unknown = Unavailable("Cannot connect to the cluster with this credential.")
            bearer.problem = error if isinstance(error, DistinvError) else unknown
        finally:
            bearer.opened.set()
            if self._bearers.get(token) is bearer:
                del self._bearers[token]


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
    except (ConfigError, UnicodeEncodeError):
        raise RequestError(
            401,
            "credential_damaged",
            "Invalid credential. Send the complete last line of the credential file.",
            BEARER_CHALLENGE,
        ) from None
