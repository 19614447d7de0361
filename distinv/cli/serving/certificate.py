"""The certificate for HTTPS. Browsers warn of each new self-signed one, so renewals are rare."""

import logging
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

import anyio
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from distinv._util.disk.durable import replacement
from distinv._util.disk.permissions import create_private
from distinv.errors import ConfigError
from distinv.transport.resolve import is_ip_address

LOGGER = logging.getLogger("distinv.web")

_LIFETIME = timedelta(days=819)  # Apple's devices reject a much longer one.
_BACKDATING = timedelta(days=1)  # A phone's clock may be behind.
_RENEWAL_MARGIN = timedelta(days=30)
_RELOAD_S = 3600
_HOSTS_MAX = 50


class Certificate:
    def __init__(self, path: Path, key_path: Path | None = None) -> None:
        """Without `key_path`, the file is distinv's own, and also holds the private key."""
        self._path = path
        self._key_path = key_path
        self.is_self_signed = key_path is None
        self.context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self.hosts: list[str] = []
        self.fingerprint = ""
        self._expiry = datetime.min.replace(tzinfo=UTC)

    def load(self, hosts: Sequence[str] = ()) -> None:
        """Read the files, and renew our own if it is due or lacks a host. Raises ConfigError."""
        try:
            self._read()
        except (OSError, ValueError) as error:
            if not self.is_self_signed:
                raise ConfigError(
                    f"cannot use {self._path} and {self._key_path}: {error}; --tls-cert and "
                    "--tls-key must be a certificate and its key, as PEM without a password"
                ) from None
            self._renew(hosts)
            return
        is_due = self._expiry < datetime.now(UTC) + _RENEWAL_MARGIN
        if self.is_self_signed and (is_due or not set(hosts) <= set(self.hosts)):
            self._renew(hosts)

    async def keep_current(self) -> None:
        """Reload the certificate at intervals, so that it does not expire while it is served."""
        while True:
            await anyio.sleep(_RELOAD_S)
            try:
                self.load()
            except ConfigError as error:
                LOGGER.error("%s", error)

    def _read(self) -> None:
        certificate = x509.load_pem_x509_certificate(self._path.read_bytes())
        # A mismatched key would leave the serving context unusable, so a spare one tries it first.
        for context in ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), self.context:
            context.load_cert_chain(self._path, self._key_path, password="")
        self.fingerprint = certificate.fingerprint(SHA256()).hex(":").upper()
        self._expiry = certificate.not_valid_after_utc
        with suppress(x509.ExtensionNotFound):
            names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
            addresses = map(str, names.value.get_values_for_type(x509.IPAddress))
            self.hosts = [*names.value.get_values_for_type(x509.DNSName), *addresses]

    def _renew(self, hosts: Sequence[str]) -> None:
        # Earlier hosts stay, so that an address that comes and goes causes only one renewal.
        wanted = dict.fromkeys([*hosts, socket.gethostname().lower(), "127.0.0.1", *self.hosts])
        usable = [host for host in wanted if host and host.isascii()]
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with replacement(self._path) as new:
                create_private(new)
                new.write_bytes(_self_signed(usable[: len(hosts) + _HOSTS_MAX]))
            self._read()
        except OSError as error:
            problem = f"cannot save a certificate as {self._path}: {error.strerror}"
            if not self.fingerprint:
                advice = "make that folder writable, or pass --tls-cert and --tls-key"
                raise ConfigError(f"{problem}; {advice}") from None
            LOGGER.error("%s; the previous one stays in use", problem)
            return
        LOGGER.info("made a certificate with the fingerprint %s", self.fingerprint)


def _self_signed(hosts: Sequence[str]) -> bytes:
    """Return a new private key and its certificate, as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())  # Chromium cannot accept an Ed25519 key.
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "distinv")])
    names = [
        x509.IPAddress(ip_address(host)) if is_ip_address(host) else x509.DNSName(host)
        for host in hosts
    ]
    start = datetime.now(UTC) - _BACKDATING
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + _LIFETIME)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .sign(key, SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return private + certificate.public_bytes(Encoding.PEM)
