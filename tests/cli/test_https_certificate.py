"""The certificate and the port with which other devices are served."""

import errno
import socket
import ssl
import stat
import sys
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import anyio
import pytest
import time_machine
import trustme
from cryptography import x509

from distinv.cli.main import make_parser
from distinv.cli.serving import certificate as module
from distinv.cli.serving import web
from distinv.cli.serving.certificate import Certificate
from distinv.cli.serving.https import Https
from distinv.errors import ConfigError


@pytest.fixture
def path(tmp_path):
    return tmp_path / "certificates" / "own.pem"


def start(path, *hosts):
    """Return the fingerprint that a process would serve after a start with these addresses."""
    certificate = Certificate(path)
    certificate.load(hosts)
    return certificate.fingerprint


def options_of(*words):
    return make_parser().parse_args(["web", "--cluster=shop", *words])


def fail_to_save(*_):
    raise OSError(errno.ENOSPC, "No space left on device")


def test_certificate_meets_the_demands_of_browsers(path):
    start(path, "10.0.0.5", "fd00::5", "shop.example")
    made = x509.load_pem_x509_certificate(path.read_bytes())
    assert made.public_key().curve.name == "secp256r1"
    assert made.signature_hash_algorithm.name == "sha256"
    assert made.not_valid_after_utc - made.not_valid_before_utc < timedelta(days=820)
    usage = made.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [x509.ExtendedKeyUsageOID.SERVER_AUTH]
    names = made.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"10.0.0.5", "fd00::5"} <= set(map(str, names.get_values_for_type(x509.IPAddress)))
    assert {"shop.example", socket.gethostname().lower()} <= {name.value for name in names}
    assert sys.platform == "win32" or stat.S_IMODE(path.stat().st_mode) == 0o600


def test_certificate_is_renewed_only_for_an_address_that_it_never_had(path):
    first = start(path, "10.0.0.5")
    assert start(path, "10.0.0.5") == start(path) == first
    second = start(path, "10.0.0.6")
    assert second != first
    assert start(path, "10.0.0.5") == second


@pytest.mark.parametrize(("days", "is_renewed"), [(780, False), (800, True), (900, True)])
def test_certificate_is_renewed_shortly_before_it_expires(path, days, is_renewed):
    with time_machine.travel(datetime.now(UTC) - timedelta(days=days)):
        first = start(path)
    assert (start(path) != first) == is_renewed


def test_running_certificate_is_renewed(path, monkeypatch):
    certificate = Certificate(path)
    with time_machine.travel(datetime.now(UTC) - timedelta(days=800)):
        certificate.load(["10.0.0.5"])
    first = certificate.fingerprint
    monkeypatch.setattr(module, "_RELOAD_S", 0)

    async def run():
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(certificate.keep_current)
            with anyio.fail_after(60):
                while certificate.fingerprint == first:
                    await anyio.lowlevel.checkpoint()
            tasks.cancel_scope.cancel()

    anyio.run(run)
    assert "10.0.0.5" in certificate.hosts


@pytest.mark.parametrize("damage", ["empty", "cut", "other key"])
def test_damaged_certificate_is_replaced(path, damage):
    first = start(path)
    whole = path.read_bytes()
    other_key = trustme.CA().private_key_pem.bytes() + whole[whole.index(b"-----BEGIN CERT") :]
    path.write_bytes({"empty": b"", "cut": whole[:400], "other key": other_key}[damage])
    assert start(path) != first
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path)


def test_full_disk_keeps_the_previous_certificate(path, monkeypatch, caplog):
    first = start(path, "10.0.0.5")
    monkeypatch.setattr(module, "create_private", fail_to_save)
    assert start(path, "10.0.0.6") == first
    assert "No space left" in caplog.text
    path.unlink()
    with pytest.raises(ConfigError, match=r"No space left.*--tls-cert"):
        start(path)


def test_operators_certificate_names_the_address_and_is_never_replaced(tmp_path, path):
    issued = trustme.CA().issue_cert("shop.example", "*.shop.example")
    chain, key = tmp_path / "chain.pem", tmp_path / "key.pem"
    issued.cert_chain_pems[0].write_to_path(chain)
    issued.private_key_pem.write_to_path(key)
    listening = SimpleNamespace(getsockname=lambda: ("10.0.0.5", 8443))
    https = Https(listening, options_of(f"--tls-cert={chain}", f"--tls-key={key}"), path)
    assert https.prepare("10.0.0.5:8080") == ["https://shop.example:8443"]
    trustme.CA().private_key_pem.write_to_path(key)
    with pytest.raises(ConfigError, match="a certificate and its key"):
        https.certificate.load()
    assert chain.read_bytes() == issued.cert_chain_pems[0].bytes()
    assert not path.exists()


@pytest.mark.parametrize(
    ("given", "bound", "words", "expected"),
    [
        ("0.0.0.0:8080", ("0.0.0.0", 8080), [], "0.0.0.0:8443"),
        ("[::]:80", ("::", 80, 0, 0), [], "[::]:443"),
        ("shop.example:0", ("10.0.0.5", 65_500), [], "10.0.0.5:0"),
        ("0.0.0.0:8080", ("0.0.0.0", 8080), ["--tls-port=9000"], "0.0.0.0:9000"),
    ],
)
def test_tls_port_follows_the_plain_one(monkeypatch, given, bound, words, expected):
    monkeypatch.setattr(web, "listen", lambda address: address)
    plain = SimpleNamespace(getsockname=lambda: bound)
    assert web.listen_for_tls(plain, given, options_of(*words)) == expected


@pytest.mark.parametrize(
    ("bound", "words", "message"),
    [
        (("0.0.0.0", 65_173), [], "another port for HTTPS with --tls-port"),
        (("0.0.0.0", 8080), ["--tls-cert=a"], "together"),
        (("0.0.0.0", 8080), ["--tls-port=1", "--plain-http"], "excludes --plain-http"),
        (("127.0.0.1", 8080), ["--tls-cert=a", "--tls-key=b"], "requires a network address"),
    ],
)
def test_unusable_https_options_are_refused(bound, words, message):
    plain = SimpleNamespace(getsockname=lambda: bound)
    with pytest.raises(ConfigError, match=message):
        web.listen_for_tls(plain, str(bound[1]), options_of(*words))
