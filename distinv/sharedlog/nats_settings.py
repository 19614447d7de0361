"""Read the settings of a NATS log from its URL and the environment."""

import os
import re
import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from attrs import field, frozen

from distinv._util.disk.paths import expand_home
from distinv.errors import ConfigError

_URL = re.compile(r"nats://(?:(?P<login>[^@/?]*)@)?(?P<hosts>[^@?]+?)/?(?:\?(?P<options>[^@]*))?")
_HOST = re.compile(r"(?:nats://)?(?P<name>[\w.-]+|\[[0-9a-fA-F:.]+\])(?::(?P<port>[0-9]{1,5}))?")
_DEFAULT_PORT = "4222"
_INVALID_URL = (
    "invalid NATS URL: expected nats://HOST:PORT,HOST:PORT, with credentials in "
    "NATS_USER and NATS_PASSWORD, NATS_TOKEN or NATS_CREDS"
)


@frozen
class Settings:
    hosts: list[str]
    """Server addresses as HOST:PORT."""
    replicas: int | None
    monitors: list[str]
    """URLs of the servers' monitoring ports."""
    login: dict[str, Any] = field(repr=False)
    """Credentials and TLS settings, as keyword arguments for the driver's `connect`."""
    handshake_first: bool = False
    """Whether to always start with the TLS handshake, without waiting for a greeting."""


def read_settings(url: str) -> Settings:
    """Parse the URL and the environment.

    Raises ConfigError, without quoting any part of the URL, which may contain a password.
    """
    parts = _URL.fullmatch(_without_repeated_login(url))
    if parts is None:
        raise ConfigError(_INVALID_URL)
    hosts = [_host_and_port(host) for host in parts["hosts"].split(",")]
    options = _read_options(parts["options"] or "")
    return Settings(
        hosts=hosts,
        replicas=int(options["replicas"]) if "replicas" in options else None,
        monitors=_monitors(options),
        login=_login(parts["login"]) | _tls(),
        handshake_first=options.get("handshake_first") == "true",
    )


def _without_repeated_login(url: str) -> str:
    """Keep only the first credentials in a list of full URLs, which other NATS clients accept."""
    login = re.match(r"nats://([^@/?]*@)", url)
    if login is None:
        return url
    return re.sub(rf", *(?:nats://)?{re.escape(login[1])}", ",", url)


def _host_and_port(text: str) -> str:
    """Return one of the URL's servers as HOST:PORT. Raises ConfigError."""
    host = _HOST.fullmatch(text.strip())
    if host is None:
        raise ConfigError(_INVALID_URL)
    port = host["port"] or _DEFAULT_PORT
    if not 0 < int(port) < 2**16:
        raise ConfigError(_INVALID_URL)
    return f"{host['name']}:{port}"


def _read_options(query: str) -> dict[str, str]:
    """Return the options in the URL's query string. Raises ConfigError if any is invalid."""
    options = dict(parse_qsl(query, keep_blank_values=True))
    if options.keys() - {"replicas", "monitor", "handshake_first"}:
        raise ConfigError(
            "unknown option in the NATS URL; valid options are replicas, monitor, "
            "handshake_first and accept_data_loss"
        )
    if options.get("handshake_first") not in (None, "true", "false"):
        raise ConfigError("handshake_first in the NATS URL must be true or false")
    if options.get("replicas") not in (None, "1", "2", "3", "4", "5"):
        raise ConfigError("replicas in the NATS URL must be a number from 1 to 5")
    if not all(map(_is_http, _monitors(options))):
        raise ConfigError("monitor in the NATS URL must look like http://n1:8222,http://n2:8222")
    return options


def _monitors(options: dict[str, str]) -> list[str]:
    return options["monitor"].split(",") if "monitor" in options else []


def read_credentials(path: str) -> str:
    """Read a credentials file.

    The driver's own reader fails on CRLF and hangs if there is no JWT.
    """
    with suppress(OSError):
        text = Path(path).read_text(encoding="ascii", errors="replace")
        if "BEGIN NATS USER JWT" in text and "BEGIN USER NKEY SEED" in text:
            return text
    raise ConfigError("NATS_CREDS must name a credentials file with a user JWT and a seed")


def _is_http(url: str) -> bool:
    """Return whether a URL is a valid HTTP or HTTPS address without credentials."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.hostname and parts.port != 0 and "@" not in url:
            return parts.scheme in ("http", "https")
    return False


def _login(in_url: str | None) -> dict[str, Any]:
    """Return the driver's arguments for the first login method that is configured.

    The URL overrides the environment. As in other NATS clients, a user without a password is a
    token.
    """
    user = os.environ.get("NATS_USER")
    password = os.environ.get("NATS_PASSWORD")
    if in_url:
        user, _, given = map(unquote, in_url.partition(":"))
        password = given or password
    if user and password:
        return {"user": user, "password": password}
    if credentials := _file("NATS_CREDS"):
        read_credentials(credentials)  # Fail early. Each login reads the file again.
        return {"user_credentials": credentials}
    if seed := _file("NATS_NKEY"):
        with open(seed, encoding="ascii", errors="replace") as file:
            return {"nkeys_seed_str": file.read().strip()}
    return {"token": os.environ.get("NATS_TOKEN") or user}


def split_host(host: str) -> tuple[str, str]:
    """Split an entry of `Settings.hosts` into its host and port."""
    name, _, port = host.rpartition(":")
    return name.strip("[]"), port


def _tls() -> dict[str, Any]:
    """Return the driver's arguments for the certificates that the environment names, if any."""
    authority = _file("NATS_CA")
    certificate = _file("NATS_CERT")
    key = _file("NATS_KEY")
    if not authority and not certificate:
        return {}
    try:
        context = ssl.create_default_context(cafile=authority)
        if certificate:
            context.load_cert_chain(certificate, key, password="")  # Never prompt for a password.
    except OSError as error:
        raise ConfigError(f"NATS_CA, NATS_CERT and NATS_KEY must be PEM files: {error}") from None
    return {"tls": context}


def _file(variable: str) -> str | None:
    """Return the path in an environment variable, or None. Raises ConfigError if unreadable."""
    path = expand_home(os.environ.get(variable, ""))
    if path and not (os.path.isfile(path) and os.access(path, os.R_OK)):
        raise ConfigError(f"{variable} must be the path of a readable file")
    return path or None
