"""The child process of `distinv serve --web`: `distinv web` on a socket of its parent.

The first line of standard input holds the settings, so that the process list shows no credential.
The input ends when the parent stops or is killed, and this process then exits.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import socket
import sys
import time
from threading import Thread
from typing import NamedTuple

from distinv._util import platforms
from distinv.cli.serving import web

STOP_TIMEOUT_S = 4.0
"""Time for a clean shutdown, after which the process is ended by force."""
_POLL_S = 0.05


class PageSettings(NamedTuple):
    arguments: list[str]
    """Options of `distinv web`."""
    credential: str | None
    shared_socket: str


def share_socket(listening: socket.socket, pid: int) -> str:
    """Return the text with which the child `pid` can open the socket."""
    if sys.platform == "win32":
        return listening.share(pid).hex()
    return str(listening.fileno())


def _open_socket(shared: str) -> socket.socket:
    if sys.platform == "win32":
        return socket.fromshare(bytes.fromhex(shared))
    return socket.socket(fileno=int(shared))


def _exit_at_end_of_input() -> None:
    while platforms.poll_input() != b"":
        time.sleep(_POLL_S)
    signal.raise_signal(signal.SIGTERM)
    time.sleep(STOP_TIMEOUT_S)
    os._exit(1)


def main() -> None:
    line = sys.stdin.readline()
    if not line:
        return
    settings = PageSettings(*json.loads(line))
    Thread(target=_exit_at_end_of_input, daemon=True).start()
    parser = argparse.ArgumentParser()
    web.add_to(parser.add_subparsers())
    options = parser.parse_args(["web", *settings.arguments])
    if settings.credential is not None:
        options.key = settings.credential.encode()
        options.credentials_only = True
    with _open_socket(settings.shared_socket) as listening:
        web.serve_on(listening, options, warns_of_rights=False)


if __name__ == "__main__":
    main()
