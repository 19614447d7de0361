"""The port on which other devices use HTTPS, and the addresses that are printed for them."""

import argparse
import socket
from pathlib import Path

from distinv._util.hosts import format_address
from distinv.cli.options import listen_address
from distinv.cli.output import say
from distinv.cli.serving.certificate import Certificate
from distinv.transport.interfaces import ipv4_interfaces
from distinv.transport.resolve import is_loopback
from distinv.transport.sockets import canonical_host

LOOPBACK_FOR_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "::1"}


class Https:
    def __init__(self, listening: socket.socket, options: argparse.Namespace, path: Path) -> None:
        """Without `--tls-cert`, a self-signed certificate is kept at `path`."""
        self.listening = listening
        self.port: int = listening.getsockname()[1]
        self.certificate = Certificate(options.tls_cert or path, options.tls_key)

    def prepare(self, given: str) -> list[str]:
        """Load the certificate, and return the URLs for other devices. Raises ConfigError."""
        hosts = network_hosts(self.listening.getsockname()[0], given)
        self.certificate.load(hosts)
        if not self.certificate.is_self_signed:
            hosts = [host for host in self.certificate.hosts if "*" not in host] or hosts
        return [f"https://{format_address((host, self.port))}" for host in hosts]


def announce(urls: list[str], https: Https | None) -> None:
    for url in urls:
        say(f"other devices open {url}; pass that to `distinv credential --qr`")
    if https is not None and https.certificate.is_self_signed:
        say("their browsers will warn of the certificate; continue if its SHA-256 fingerprint is")
        say(f"  {https.certificate.fingerprint}")


def network_hosts(bound: str, given: str) -> list[str]:
    """Return the hosts under which other devices can open a socket that is bound to `bound`."""
    if is_loopback(bound):
        return []
    if bound not in LOOPBACK_FOR_WILDCARD:
        host = canonical_host(listen_address(given)[0]).partition("%")[0]
        return [host.encode("idna").decode().lower()]
    addresses = [interface.ip for interface in ipv4_interfaces()]
    # A link-local address is what an interface gives itself when it finds no router.
    return [str(ip) for ip in addresses if not ip.is_loopback and not ip.is_link_local]
