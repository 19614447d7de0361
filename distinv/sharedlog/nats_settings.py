"""Read the settings of a NATS log from its URL and the environment."""

from __future__ import annotations

import os
import re
import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from attrs import field, frozen

from distinv.errors import ConfigError

_URL = re.compile(r"nats://(?:([^@/?]*)@)?([^@?]+?)/?(?:\?([^@]*))?")
_HOST = re.compile(r"(?:nats://)?([\w.-]+|\[[0-9a-fA-F:.]+\])(?::([0-9]{1,5}))?")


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

    Raises ConfigError, without quoting any part of the URL.
    """
    # Like other NATS clients, accept a list of full URLs that each repeat the credentials.
    if login := re.match(r"nats://([^@/?]*@)", url):
        url = re.sub(rf", *(?:nats://)?{re.escape(login[1])}", ",", url)
    parts = _URL.fullmatch(url)
    found = [_HOST.fullmatch(host.strip()) for host in parts[2].split(",")] if parts else []
    hosts = [f"{h[1]}:{h[2] or 4222}" for h in found if h and 0 < int(h[2] or 1) < 2**16]
    if parts is None or len(hosts) < len(found):
        raise ConfigError(
            "invalid NATS URL: expected nats://HOST:PORT,HOST:PORT, with credentials in "
            "NATS_USER and NATS_PASSWORD, NATS_TOKEN or NATS_CREDS"
        )
    options = dict(parse_qsl(parts[3] or "", keep_blank_values=True))
    if options.keys() - {"replicas", "monitor", "handshake_first"}:
        raise ConfigError(
            "unknown option in the NATS URL; valid options are replicas, monitor and "
            "handshake_first"
        )
    if options.get("handshake_first") not in (None, "true", "false"):
        raise ConfigError("handshake_first in the NATS URL must be true or false")
    replicas = options.get("replicas")
    if replicas not in (None, *"12345"):
        raise ConfigError("replicas in the NATS URL must be a number from 1 to 5")
    monitors = options["monitor"].split(",") if "monitor" in options else []
    if not all(map(_is_http, monitors)):
        raise ConfigError("monitor in the NATS URL must look like http://n1:8222,http://n2:8222")
    first = options.get("handshake_first") == "true"
    return Settings(
        hosts, int(replicas) if replicas else None, monitors, _login(parts[1]) | _tls(), first
    )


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
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.hostname and parts.port != 0 and "@" not in url:
            return parts.scheme in ("http", "https")
    return False


def _login(in_url: str | None) -> dict[str, Any]:
    user, password = os.environ.get("NATS_USER"), os.environ.get("NATS_PASSWORD")
    if in_url:
        user, _, given = map(unquote, in_url.partition(":"))
        password = given or password
    if user and password:
        return {"user": user, "password": password}
    if credentials := _file("NATS_CREDS"):
        read_credentials(credentials)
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
    authority, certificate, key = _file("NATS_CA"), _file("NATS_CERT"), _file("NATS_KEY")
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
    path = os.environ.get(variable)
    if path and not (os.path.isfile(path) and os.access(path, os.R_OK)):
        raise ConfigError(f"{variable} must be the path of a readable file")
    return path or None
