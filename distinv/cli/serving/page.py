"""`distinv serve --web`: keep the live page running beside a server.

The page has its own process, so that a large upload cannot stall the server. The server's process
owns the listening socket, so the page keeps its address when it is restarted.
"""

from __future__ import annotations

import argparse
import json
import logging
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress

import anyio
import msgspec

from distinv._util.children import start_module
from distinv._util.hosts import format_address
from distinv.backups.status import BackupStatus
from distinv.cli.options import listen_address
from distinv.cli.output import print_json, say
from distinv.cli.serving import page_process, web
from distinv.credentials import make_claims, write_credential
from distinv.errors import ConfigError
from distinv.runtime.cluster import Cluster, current_key
from distinv.transport.resolve import is_ip_address, is_loopback
from distinv.wire.keyring import make_credential

LOGGER = logging.getLogger("distinv")

_POLL_S = 0.25
_FIRST_PAUSE_S = 1
_LONGEST_PAUSE_S = 60
_LOOPBACK_FOR_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "::1"}


def listen_for_page(address: str) -> socket.socket:
    """Open the page's socket. An empty address selects the default. Raises ConfigError."""
    web.require_web()
    if not address:
        try:
            return web.listen(web.DEFAULT_BIND)
        except ConfigError as error:
            LOGGER.warning("%s; the page uses a free port, unless you give --web PORT", error)
            return web.listen("127.0.0.1:0")
    host, _port = listen_address(address)
    if host != "localhost" and not (is_ip_address(host) and is_loopback(host)):
        raise ConfigError(
            f"--web listens only on loopback, not on {host}; to serve other machines, run "
            "`distinv web --bind HOST:PORT`"
        )
    try:
        return web.listen(address)
    except ConfigError as error:
        raise ConfigError(f"{error}; choose another port with --web PORT") from None


class PageSupervisor:
    def __init__(
        self,
        listening: socket.socket,
        cluster: Cluster,
        options: argparse.Namespace,
        read_backup_status: Callable[[], BackupStatus],
    ) -> None:
        self._read_backup_status = read_backup_status
        self._listening = listening
        self._cluster = cluster
        self._options = options
        self._address = format_address(listening.getsockname())

    async def run(self) -> None:
        """Serve the page until the server stops, and restart the page if it fails."""
        self._announce()
        pause_s = _FIRST_PAUSE_S
        while not self._cluster.stopping:
            started = anyio.current_time()
            try:
                await self._run_process()
            except OSError as error:
                if anyio.current_time() - started > _LONGEST_PAUSE_S:
                    pause_s = _FIRST_PAUSE_S
                LOGGER.error("the page has stopped (%s); restarting it in %d s", error, pause_s)
                await anyio.sleep(pause_s)
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    def _announce(self) -> None:
        url = f"http://{self._address}"
        name = self._cluster.name
        if self._options.json:
            print_json({"event": "page", "cluster": name, "url": url})
        elif current_key(self._cluster) is None:
            say(f"open {url} for the page of {name!r}; every user of this machine can use it")
        else:
            say(f"open {url} for the page of {name!r}; sign in with a `distinv credential` file")

    async def _run_process(self) -> None:
        """Run the page until the server stops or changes its key. Raises OSError if it fails."""
        key = current_key(self._cluster)
        inherited = () if sys.platform == "win32" else (self._listening.fileno(),)
        process = start_module(page_process.__name__, pass_fds=inherited)
        sent_status = None
        try:
            self._send_settings(process, key)
            while not self._cluster.stopping and current_key(self._cluster) == key:
                if process.poll() is not None:
                    raise ChildProcessError(f"exit status {process.returncode}")
                status = self._read_backup_status()
                if status != sent_status:
                    await _send_status(process, status)
                    sent_status = status
                await anyio.sleep(_POLL_S)
        finally:
            with anyio.CancelScope(shield=True):
                await anyio.to_thread.run_sync(_stop, process)
        if not self._cluster.stopping:
            LOGGER.info("restarting the page, because the cluster key has changed")

    def _send_settings(self, process: subprocess.Popen[bytes], key: bytes | None) -> None:
        credential = None
        if key is not None:
            # Visitors bring their own credentials, so the page itself only needs to read.
            credential = write_credential(make_credential(key, make_claims("serve-web", "read")))
        shared_socket = page_process.share_socket(self._listening, process.pid)
        settings = page_process.PageSettings(self._arguments(), credential, shared_socket)
        assert process.stdin is not None
        process.stdin.write(f"{json.dumps(settings)}\n".encode())

    def _arguments(self) -> list[str]:
        """Return the options of a `distinv web` that finds the cluster through this server."""
        options = self._options
        host, port = self._cluster.address
        server = format_address((_LOOPBACK_FOR_WILDCARD.get(host, host), port))
        arguments = [
            f"--cluster={self._cluster.name}",
            f"--servers={server}",
            f"--bind={self._address}",
            f"--log-level={options.log_level}",
            f"--log-format={options.log_format}",
        ]
        if options.transport is not None:
            arguments.append(f"--transport={options.transport}")
        if options.insecure:
            arguments.append("--insecure")
        if options.traces:
            arguments.append("--traces")
        return arguments


async def _send_status(process: subprocess.Popen[bytes], status: BackupStatus) -> None:
    """Write in a thread, because the pipe of a frozen page would block the server."""
    assert process.stdin is not None
    line = msgspec.json.encode(status) + b"\n"
    await anyio.to_thread.run_sync(process.stdin.write, line, abandon_on_cancel=True)


def _stop(process: subprocess.Popen[bytes]) -> None:
    with suppress(subprocess.TimeoutExpired):
        process.communicate(timeout=page_process.STOP_TIMEOUT_S)  # This closes the child's input.
    process.kill()
    process.wait()
