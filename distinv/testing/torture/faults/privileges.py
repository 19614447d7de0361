"""Helpers for the privileged system commands of a campaign, and cleanup after killed campaigns."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from distinv.errors import DistinvError

PREFIX = "dtv"
"""Names of namespaces and mounts consist of this prefix, the process id and a label."""
_COMMAND_S = 10.0


class NotPermitted(DistinvError):
    """This machine or user cannot perform an operation, so the campaign skips it."""

    code = "not_permitted"


def run_command(*command: str) -> str:
    """Run a system command and return its output. Raise NotPermitted if it fails."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_COMMAND_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NotPermitted(f"{' '.join(command)}: {error}") from error
    if done.returncode != 0:
        stderr = " ".join(done.stderr.split()) or f"status {done.returncode}"
        raise NotPermitted(f"{' '.join(command)}: {stderr}")
    return done.stdout


def try_command(*command: str) -> None:
    """Run a cleanup command and ignore failures, since its target may already be gone."""
    with suppress(NotPermitted):
        run_command(*command)


def require_root(command: str) -> None:
    """Raise NotPermitted unless the user is root and `command` is installed."""
    if os.geteuid() != 0:
        raise NotPermitted("root is required to create network namespaces, links and mounts")
    if shutil.which(command) is None:
        raise NotPermitted(f"the command {command!r} is not installed")


def name_of(part: str) -> str:
    """Return a name that identifies this process and is short enough for a network namespace."""
    return f"{PREFIX}{os.getpid()}{part}"


def remove_leftovers() -> None:
    """Remove the namespaces and mounts of campaigns that were killed before cleaning up."""
    for namespace in filter(_is_orphan, _namespaces()):
        try_command("ip", "netns", "del", namespace)
    for device, path in _mounts():
        if _is_orphan(device):
            try_command("umount", "--lazy", path)


def _is_orphan(name: str) -> bool:
    found = re.match(rf"{PREFIX}(\d+)[a-z]", name)
    return found is not None and not Path("/proc", found[1]).exists()


def _namespaces() -> list[str]:
    try:
        lines = run_command("ip", "netns", "list").splitlines()
    except NotPermitted:
        return []
    return [line.split()[0] for line in lines if line.strip()]


def _mounts() -> Iterator[tuple[str, str]]:
    try:
        lines = Path("/proc/self/mounts").read_text("utf-8").splitlines()
    except OSError:
        return
    for line in lines:
        device, path, *_ = line.split()
        yield device, path
