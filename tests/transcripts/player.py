"""Runs a transcript's commands and renders the expected contents of its file."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from core_scenario import CoreScenario
from link_scenario import LinkScenario
from script import Command, Item, ScriptError, parse, perform, render
from shop_scenario import ShopScenario

SCENARIOS: dict[str, Callable[[], Any]] = {
    "servers": CoreScenario,
    "shop": ShopScenario,
    "link": LinkScenario,
}
"""The runner for each possible first command."""

CHECKS: dict[str, tuple[str, ...]] = {
    "servers": ("check prefix", "check one-leader-per-ballot"),
    "shop": ("check prefix", "check one-leader-per-ballot", "check effects-once"),
    "link": ("check in-order",),
}
"""The checks that every transcript must end with, so that a safety violation cannot be regenerated
into its file.
"""


def play(path: Path) -> str:
    """Return the regenerated file. Raise `ScriptError` if a command is invalid or a check fails."""
    items = parse(path)
    first = next((item for item in items if isinstance(item, Command)), None)
    if first is None or first.words[0] not in SCENARIOS:
        known = ", ".join(SCENARIOS)
        raise ScriptError(f"{path.name}:1: the first command must be one of {known}")
    scenario = SCENARIOS[first.words[0]]()
    played: list[tuple[Item, tuple[str, ...]]] = []
    for item in items:
        if isinstance(item, Command):
            played.append((item, perform(scenario, item)))
        else:
            played.append((item, ()))
    _demand_checks(path, items, CHECKS[first.words[0]])
    return render(played)


def _demand_checks(path: Path, items: list[Item], checks: tuple[str, ...]) -> None:
    commands = [item for item in items if isinstance(item, Command)]
    ending = [command.text for command in commands[-len(checks) :]]
    if ending != list(checks):
        wanted = ", then ".join(f"'> {check}'" for check in checks)
        raise ScriptError(f"{commands[-1].where}: a transcript must end with {wanted}")
