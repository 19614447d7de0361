"""The one way to turn a user's path into the name of a file."""

import logging
import os
from pathlib import Path


def real_path(path: Path | str) -> str:
    """Return the absolute path of the file that the system would open, without symbolic links.

    The system follows a link before it applies `..`. `os.path.abspath` and some versions of SQLite,
    such as 3.37, remove `link/..` as text instead, and so reach another file. Every path must
    therefore pass through this function before SQLite gets it.
    """
    return os.path.realpath(path)


def expand_home(path: str) -> str:
    """Replace a leading `~` or `~user/` with the home directory, unless the literal path has data.

    Releases up to 0.6 created a folder named `~`. A server that overlooked it would start empty.
    """
    if not path.startswith("~"):
        return path
    if path != "~" and not os.path.dirname(path):
        return path  # A name such as "~backup" is a file, even if there is such a user.
    expanded = os.path.expanduser(path)
    if expanded == path or not _has_data(path):
        return expanded
    logging.getLogger("distinv").warning(
        "using the existing %s instead of %s; move it there while it is not in use, or pass its "
        "full path",
        real_path(path),
        expanded,
    )
    return os.path.join(os.curdir, path)


def state_folder() -> Path:
    """Return the user's folder for distinv's records and default backups. It may not exist yet."""
    return _xdg_folder("XDG_STATE_HOME", default="~/.local/state")


def config_folder() -> Path:
    """Return the user's folder of distinv settings, which may not exist yet."""
    return _xdg_folder("XDG_CONFIG_HOME", default="~/.config")


def _xdg_folder(variable: str, *, default: str) -> Path:
    base = os.path.expanduser(os.environ.get(variable, ""))
    if not os.path.isabs(base):  # The XDG specification says to ignore a relative path.
        base = os.path.expanduser(default)
    return Path(base, "distinv")


def _has_data(path: str) -> bool:
    """Return whether anything but an empty folder is at `path`."""
    try:
        return bool(os.listdir(path))
    except OSError, ValueError:
        return os.path.lexists(path)
