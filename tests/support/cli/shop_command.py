"""Run `distinv serve --web` as a user does, on loopback and with a private beacon port."""

import re
import subprocess
import sys
from contextlib import contextmanager


@contextmanager
def serve(data, beacon_port, *options):
    command = [sys.executable, "-m", "distinv", "serve", "--cluster", "shop", "--data", str(data)]
    command += ["--bind", "127.0.0.1:0", "--beacon-port", str(beacon_port), *options]
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, start_new_session=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def page_url(process):
    for line in process.stdout:
        if found := re.search(r"http://127\.0\.0\.1:\d+", line):
            return found[0]
    raise AssertionError(process.stderr.read())
