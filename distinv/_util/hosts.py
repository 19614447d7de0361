"""Hosts and addresses as text, for every layer.

An address is a `(host, port)` pair. An IPv6 host is never in brackets and never IPv4-mapped. A
link-local IPv6 host ends in `%ZONE`, which names an interface of this machine.
"""


def format_host(host: str) -> str:
    """Return a host in the form that a port can follow: an IPv6 address is put in brackets."""
    return f"[{host}]" if ":" in host else host


def format_address(address: tuple[str, int]) -> str:
    """Return an address as users write it, such as "10.0.0.5:4747" or "[fd00::5]:4747"."""
    return f"{format_host(address[0])}:{address[1]}"


def is_link_local(host: str) -> bool:
    """Return whether `host` is a link-local IPv6 address, which is valid on one link only."""
    return host.startswith("fe80:")


def host_rank(host: str) -> int:
    """Return 0 for IPv4, 1 for routable IPv6, and 2 for link-local IPv6. Lower is preferred.

    Servers pass on the addresses at which they reach each other. Every release can use an IPv4
    address, and a client on another link needs a routable one.
    """
    return (":" in host) + is_link_local(host)


def without_zone(address: tuple[str, int] | None) -> tuple[str, int] | None:
    """Return an address in the form that is sent to other machines, whose interfaces differ."""
    return address and (address[0].partition("%")[0], address[1])
