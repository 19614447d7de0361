"""The child process of `distinv serve --web`: `distinv web` on the sockets of its parent.

The first line of standard input holds the settings, so that the process list shows no credential.
Each further line is a new status of the server's backups. The input ends when the parent stops or
is killed, and this process then exits.
"""

import argparse
import json
import logging
import os
import signal
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from threading import Thread
from typing import NamedTuple

import msgspec

from distinv._util.concurrency.children import input_lines
from distinv.backups.status import BackupStatus
from distinv.cli.serving import web, woocommerce
from distinv.cli.serving.https import Https
from distinv.errors import ConfigError
from distinv.wire.key_file import load_secret

STOP_TIMEOUT_S = 4.0
"""Time for a clean shutdown, after which the process is ended by force."""


class PageSettings(NamedTuple):
    arguments: list[str]
    """Options of `distinv web`."""
    credential: str | None
    shared_sockets: list[str]
    link_credential: str | None
    data_dir: str


def share_socket(listening: socket.socket, pid: int) -> str:
    """Return the text with which the child `pid` can open the socket."""
    if sys.platform == "win32":
        return listening.share(pid).hex()
    return str(listening.fileno())


def _open_socket(shared: str) -> socket.socket:
    if sys.platform == "win32":
        return socket.fromshare(bytes.fromhex(shared))
    return socket.socket(fileno=int(shared))


def https_of(sockets: list[socket.socket], options: argparse.Namespace, data: str) -> Https | None:
    """Return the HTTPS port of the page's sockets, which follows the plain one if it exists."""
    path = Path(data, "page-certificate.pem")
    return Https(sockets[1], options, path) if len(sockets) > 1 else None


class _Parent:
    """The server's process, as this child hears of it."""

    def __init__(self) -> None:
        self.backup_status: BackupStatus | None = None

    def follow(self, lines: Iterator[bytes]) -> None:
        """Take note of each status, and end this process at the end of the input."""
        for line in lines:
            self.backup_status = msgspec.json.decode(line, type=BackupStatus)
        signal.raise_signal(signal.SIGTERM)
        time.sleep(STOP_TIMEOUT_S)
        os._exit(1)


def main() -> None:
    lines = input_lines()
    line = next(lines, None)
    if line is None:
        return
    settings = PageSettings(*json.loads(line))
    parent = _Parent()
    Thread(target=parent.follow, args=[lines], daemon=True).start()
    parser = argparse.ArgumentParser()
    web.add_to(parser.add_subparsers())
    options = parser.parse_args(["web", *settings.arguments])
    options.read_backup_status = lambda: parent.backup_status
    if settings.credential is not None:
        options.key = settings.credential.encode()
    if settings.link_credential is not None:
        options.link_key = load_secret(settings.link_credential.encode())
    options.link_folder = Path(settings.data_dir)
    try:
        options.shop = woocommerce.shop_of(options)
    except ConfigError as error:  # The key file has gone since the server started.
        logging.getLogger("distinv").error("the page runs without its link: %s", error)
    sockets = [_open_socket(shared) for shared in settings.shared_sockets]
    web.serve_on(sockets[0], https_of(sockets, options, settings.data_dir), options)


if __name__ == "__main__":
    main()
