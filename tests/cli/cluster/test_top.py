"""`distinv top`, printed once and live on a terminal."""

import json
import os
import pty
import signal
import subprocess
import sys

import pytest


@pytest.mark.slow
def test_top_prints_once_without_a_terminal(shop):
    shop("items", "put", "top-a", "--name", "[bold]Kettle")
    shop("items", "put", "top-b")
    shop("receive", "top-a=7")
    assert list(json.loads(shop("top", "top-", "--json").out)["available"].items()) == [
        ("top-b", 0),
        ("top-a", 7),
    ]
    out = shop("top", "top-").out
    for text in ("2 items, 0 low, 1 sold out", "[bold]Kettle", "leader", "+7"):
        assert text in out


@pytest.mark.slow
def test_top_updates_live_and_restores_the_terminal():
    distinv = [sys.executable, "-m", "distinv"]
    stay = [*distinv, "demo", "--servers", "1", "--orders", "20", "--stay"]
    ours, theirs = pty.openpty()
    settings = {"preexec_fn": lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)}

    def read_until(text):
        seen = b""
        while text not in seen:
            seen += os.read(ours, 65_536)  # This raises once the program has exited.

    with subprocess.Popen(stay, stderr=subprocess.PIPE, text=True, **settings) as demo:
        try:
            where = next(line for line in demo.stderr if "distinv top" in line).split()[2:]
            terminal = {"stdout": theirs, "env": os.environ | {"TERM": "xterm"}}
            with subprocess.Popen([*distinv, "top", *where], **terminal, **settings) as top:
                os.close(theirs)
                read_until(b"6 items")
                subprocess.run([*distinv, "items", "put", "NEW", *where])
                read_until(b"7 items")
                top.send_signal(signal.SIGINT)
                read_until(b"\x1b[?1049l")  # This sequence leaves the alternate screen.
        finally:
            demo.send_signal(signal.SIGINT)
            os.close(ours)
    assert top.returncode == demo.returncode == 130
