"""Real log services on loopback with fault injection, for tests, demos and benchmarks.

This package works only on Linux. Example::

    async with log_service("postgresql") as service:
        ...  # Start servers on service.url.
        await service.kill_leader()
        await service.heal()
"""

from distinv.errors import ConfigError
from distinv.testing.log_services.nats import NatsService
from distinv.testing.log_services.postgresql import PostgresqlService
from distinv.testing.log_services.service import LogService

__all__ = ["LogService", "is_installed", "log_service"]

_KINDS: dict[str, type[LogService]] = {"postgresql": PostgresqlService, "nats": NatsService}


def log_service(kind: str, nodes: int = 3) -> LogService:
    """Create a log service, which runs while it is entered with `async with`.

    Args:
        kind: "postgresql" or "nats".
        nodes: Number of nodes, 1 or 3.

    Raises:
        ConfigError: An argument is invalid, or the service's executables are not installed.
    """
    return _class_of(kind)(nodes)


def is_installed(kind: str) -> bool:
    """Return whether the service's executables are installed. The Python driver is not checked.

    Args:
        kind: "postgresql" or "nats".

    Raises:
        ConfigError: `kind` is unknown.
    """
    return _class_of(kind).find_program() is not None


def _class_of(kind: str) -> type[LogService]:
    if kind not in _KINDS:
        raise ConfigError(f"unknown log service: choose {' or '.join(_KINDS)}")
    return _KINDS[kind]
