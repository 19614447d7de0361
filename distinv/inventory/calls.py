"""The former name of `distinv.api.calls`. Programs should import `distinv.calls`."""

from typing import Any

from distinv.api import calls


def __getattr__(name: str) -> Any:
    return getattr(calls, name)


def __dir__() -> list[str]:
    return dir(calls)
