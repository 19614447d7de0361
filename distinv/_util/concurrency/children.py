"""Start child processes, and keep a child of a server in touch with its parent."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from functools import cache
from importlib import import_module
from importlib.util import module_from_spec
from types import SimpleNamespace
from typing import Any

from distinv._util import platforms

_POLL_S = 0.05


def start_module(
    name: str, *, stdout: int = subprocess.DEVNULL, pass_fds: Sequence[int] = ()
) -> subprocess.Popen[bytes]:
    """Run a module in a child that gets no signals from the terminal. Its input is a pipe."""
    python = platforms.interpreter()
    # The child must import the same code as this process, whatever the working directory has.
    search_path = {"PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(
        [python.executable, "-P", "-m", name],
        bufsize=0,
        stdin=subprocess.PIPE,
        stdout=stdout,
        env=os.environ | python.variables | search_path,
        pass_fds=pass_fds,
        **platforms.OWN_PROCESS_GROUP,
    )


def input_lines() -> Iterator[bytes]:
    """Yield the lines that the parent sends, until it closes the pipe or dies."""
    pending = b""
    while (data := platforms.poll_input()) != b"":
        if data is None:
            time.sleep(_POLL_S)
            continue
        *lines, pending = (pending + data).split(b"\n")
        yield from lines


def subprocess_module() -> Any:
    """Return a `subprocess` module that works in the calling thread.

    gevent's version works only in the main thread. In other threads, a child's exit status may be
    0 although it failed, because gevent's main loop reaps all children.
    """
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("subprocess"):
        return subprocess
    if import_module("gevent").get_hub().loop.default:
        return subprocess
    return _unpatched_subprocess()


@cache
def _unpatched_subprocess() -> Any:
    """Load the module again, because gevent also removes the globals that `Popen` needs."""
    spec = subprocess.__spec__
    assert spec.loader is not None
    module: Any = module_from_spec(spec)
    spec.loader.exec_module(module)
    # gevent's `os.close` defers closing a pipe, and `Popen` would wait forever for the pipe's end.
    get_original = import_module("gevent.monkey").get_original
    module.os = SimpleNamespace(**{name: get_original("os", name) for name in dir(os)})
    module.TimeoutExpired = subprocess.TimeoutExpired  # Callers catch the usual class.
    return module
