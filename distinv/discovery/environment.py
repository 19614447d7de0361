"""The default server addresses, which come from an environment variable."""

import os
from collections.abc import Iterable

from distinv.config import Network
from distinv.errors import ConfigError
from distinv.transport.addresses import parse_addresses
from distinv.transport.api import Address

SERVERS_VARIABLE = "DISTINV_SERVERS"


def server_addresses(
    servers: Iterable[str | Address] | None, discovery: object, network: Network
) -> tuple[Address, ...]:
    """Return the addresses for the `servers` argument of a constructor. Raises ConfigError."""
    if servers is None:
        return default_servers(discovery, network)
    return parse_addresses(servers or (), network)


def default_servers(discovery: object, network: Network) -> tuple[Address, ...]:
    """Return the addresses for a caller that has listed no servers. Raises ConfigError.

    The variable never overrides a caller's own way to find servers. A test cluster with a private
    beacon port, for example, must not be redirected to production.
    """
    if discovery is None and network.beacon_port != Network().beacon_port:
        return ()
    if discovery not in (None, "static"):
        return ()
    try:
        return parse_addresses(os.environ.get(SERVERS_VARIABLE, ""), network)
    except ConfigError as error:
        raise ConfigError(f"invalid {SERVERS_VARIABLE}: {error}") from None
