"""Connect to one of several hosts, some of which may be unresponsive."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

import anyio

from distinv.errors import ConfigError, LogUnavailable
from distinv.transport.resolve import is_ip_address, look_up_host

CONNECT_S = 3.0
"""Timeout for connecting to one host, including name lookup, TLS and login."""
_HEAD_START_S = 0.25
"""Delay before the next host is tried in parallel, as in "Happy Eyeballs"."""


class _Closable(Protocol):
    def close(self) -> None: ...


class Hosts[Host]:
    """The hosts of one service. The host that most recently connected is tried first."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = [*hosts]
        self._addresses: dict[Host, Hosts[str]] = {}

    def try_last(self, host: Host, address: str = "") -> None:
        """Move a failing host to the end of the list, so that the other hosts are tried first.

        Otherwise a host that accepts connections but cannot serve requests would be chosen again.
        """
        self._hosts.sort(key=lambda each: each == host)
        if host in self._addresses:
            self._addresses[host].try_last(address)

    async def connect_by_name[Connection: _Closable](
        self, host: Host, name: str, connect: Callable[[str], Awaitable[Connection]]
    ) -> Connection:
        """Resolve `name`, and connect to one of its current addresses as `connect` does."""
        if is_ip_address(name):
            return await connect(name)
        try:
            found = await look_up_host(name)
        except (OSError, UnicodeError) as error:
            raise LogUnavailable(f"{host}: {error}") from None
        addresses = self._addresses.setdefault(host, Hosts([]))
        # The known addresses keep their order, so that one that has failed stays last.
        known = [each for each in addresses._hosts if each in found]
        addresses._hosts = [each for each in found if each not in known] + known
        return await addresses.connect(connect)

    async def connect[Connection: _Closable](
        self, connect: Callable[[Host], Awaitable[Connection]]
    ) -> Connection:
        """Return the first connection that succeeds.

        If all hosts fail, raises the first ConfigError, or else LogUnavailable.
        """
        made: list[tuple[Host, Connection]] = []
        config_errors: list[str] = []
        failures: list[str] = []

        async def attempt(host: Host, failed: anyio.Event) -> None:
            try:
                with anyio.fail_after(CONNECT_S):
                    made.append((host, await connect(host)))
                attempts.cancel_scope.cancel()
            except ConfigError as error:
                config_errors.append(str(error))
            except LogUnavailable as error:
                failures.append(str(error))
            except TimeoutError:
                failures.append(f"{host} did not respond")
            failed.set()

        try:
            async with anyio.create_task_group() as attempts:
                for host in [*self._hosts]:
                    failed = anyio.Event()
                    attempts.start_soon(attempt, host, failed)
                    with anyio.move_on_after(_HEAD_START_S):
                        await failed.wait()
                    if made:
                        break
            if made:
                winner, connection = made.pop(0)
                self._hosts.sort(key=lambda each: each != winner)
                return connection
        finally:
            for _, spare in made:
                spare.close()
        if config_errors:
            raise ConfigError(config_errors[0])
        raise LogUnavailable("; ".join(sorted(set(failures))))
