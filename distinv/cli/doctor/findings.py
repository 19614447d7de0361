"""The lines that `distinv doctor` prints, and their severities."""

from collections.abc import Iterable

from attrs import frozen

from distinv._util.hosts import format_address
from distinv.cli.doctor.beacon_listener import SeenServer


@frozen
class Finding:
    """One line of the diagnosis. `good` is false if it needs the operator's attention."""

    good: bool
    text: str
    mark: str
    """Marker printed before the text."""


def good(text: str) -> Finding:
    return Finding(True, text, "ok")


def bad(text: str) -> Finding:
    return Finding(False, text, "!!")


def note(text: str) -> Finding:
    """Return a finding that is only informational. It does not count as a problem."""
    return Finding(True, text, "--")


def warning(text: str) -> Finding:
    """Return a finding that is not a problem yet, but will become one if nobody acts."""
    return Finding(True, f"warning: {text}", "! ")


def name_and_address(server: SeenServer) -> str:
    return f"{server.name} at {format_address(server.address)}"


def listed(names: Iterable[str]) -> str:
    return ", ".join(names)
