"""Recognize the lists that distinv itself writes, whose other figures need no doubt."""

import tomllib
from collections.abc import Sequence
from functools import cache
from importlib.resources import files

from distinv.files.words import heading_of


def is_download_column(label: str, headings: Sequence[str]) -> bool:
    """Return whether a column belongs to a download. One that a person has added does not."""
    present = set(map(heading_of, headings))
    for download in _downloads():
        always = set(map(heading_of, download["always"].split("|")))
        optional = set(map(heading_of, download.get("optional", "").split("|")))
        if always <= present and heading_of(label) in (always | optional) - {""}:
            return True
    return False


@cache
def _downloads() -> list[dict[str, str]]:
    text = files(__package__).joinpath("downloads.toml").read_text("utf-8")
    return list(tomllib.loads(text).values())
