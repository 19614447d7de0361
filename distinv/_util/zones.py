"""The name of the local time zone, and the check that the system knows it."""

import os
import re
import time
from datetime import datetime, timedelta, timezone
from functools import lru_cache

_FOLDERS = ("/usr/share/zoneinfo", "/usr/share/lib/zoneinfo", "/share/zoneinfo", "/etc/zoneinfo")
"""The folders in which C libraries look for a zone, unless TZDIR names another one."""
_SYSTEM_ZONE = "/etc/localtime"
_UTC = re.compile(r"(Etc/)?(UTC|UCT|GMT|Universal|Zulu|Z)", re.IGNORECASE)
_ABBREVIATION = r"([A-Za-z]{3,}|<[A-Za-z0-9+-]{3,}>)"
_OFFSET = r"[+-]?\d+(:\d+){0,2}"
_POSIX_RULE = re.compile(rf"{_ABBREVIATION}{_OFFSET}({_ABBREVIATION}({_OFFSET})?(,.+)?)?")


def is_local_zone_known() -> bool:
    """Return False if TZ names no zone, in which case the C library silently uses UTC."""
    return time.timezone != 0 or _is_known(_setting(), os.environ.get("TZDIR"))


def _setting() -> str:
    return os.environ.get("TZ", _SYSTEM_ZONE).removeprefix(":")


@lru_cache(maxsize=1)  # An import asks for each of its lines.
def _is_known(setting: str, own_folder: str | None) -> bool:
    if setting in ("", _SYSTEM_ZONE) or _UTC.fullmatch(setting) or _POSIX_RULE.fullmatch(setting):
        return True
    # `zoneinfo` cannot answer this, because it also finds zones that the C library does not see.
    folders = [own_folder] if own_folder else _FOLDERS
    return any(_is_zone_file(os.path.join(folder, setting)) for folder in folders)


def _is_zone_file(path: str) -> bool:
    try:
        with open(path, "rb") as file:
            return file.read(4) == b"TZif"
    except OSError:
        return False


def local_zone_name() -> str:
    """Return a name such as Europe/Berlin, or such as CET/CEST if the system has no better one."""
    setting = _setting()
    if not setting or not is_local_zone_known():
        return "UTC"
    if not setting.startswith("/"):
        return setting
    _, is_named, name = os.path.realpath(setting).rpartition("/zoneinfo/")
    if is_named:
        return name
    return "/".join(dict.fromkeys(time.tzname))


def zone_name_of(at: datetime) -> str:
    """Return the name of a time's zone, such as Europe/Berlin or UTC+01:00."""
    if at.tzname() == "UTC" and at.utcoffset():  # `TZ=UTC+1` gives this name to another offset.
        return f"UTC{at:%z}"
    # `astimezone()` keeps only the abbreviation of the local zone.
    if isinstance(at.tzinfo, timezone) and at.tzname() != "UTC" and at.tzname() in time.tzname:
        return local_zone_name()
    return getattr(at.tzinfo, "key", None) or at.tzname() or f"UTC{at:%z}"


def local_offsets() -> dict[str, timedelta]:
    """Return the offset from UTC for each abbreviation of the local zone, in upper case."""
    standard, summer = time.tzname
    return {
        summer.upper(): timedelta(seconds=-time.altzone),
        standard.upper(): timedelta(seconds=-time.timezone),
    }
