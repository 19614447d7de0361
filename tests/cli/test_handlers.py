"""Every builder has a subcommand, and every option of an inventory command reaches the client.

The handlers match options to parameters by name, which the type checker cannot follow.
"""

import argparse
from contextlib import nullcontext, suppress
from inspect import signature

import pytest

from distinv import ConfigError, InvalidRequest, InventoryClient
from distinv.api import calls, query_builders
from distinv.cli.inventory.common import add_command
from distinv.cli.inventory.handlers import sends
from distinv.cli.main import make_parser

INDIRECT = {
    "fulfill": "`fulfill` sends it through `execute`",
    "set_reorder_point": "`reorder-point` sends it through `execute`",
    "purchase": "`ship --reason sold`",
    "set_on_hand": "`import --kind set`",
    "get_reorder_point": "`export --what items`",
    "list_reorder_points": "`export --what items`",
}
"""Methods that no handler calls, and the subcommand that does their job."""
LOCAL = {
    "locations": ["if_missing"],
    "ledger": ["file"],
    "resolve": ["all"],
    "watch": ["progress", "limit"],
}
"""Options that the handler uses itself."""


class Called(Exception):
    """Ends a handler at its first call, with the method's name and its arguments."""


class Client(nullcontext):
    """A client that checks a call against the real signature, and raises `Called`."""

    _backend = argparse.Namespace(driver=None, listed=None)

    async def __aenter__(self):
        return self

    def __getattr__(self, name):
        def method(*given, **named):
            arguments = signature(getattr(InventoryClient, name)).bind(None, *given, **named)
            raise Called(name, repr(arguments))

        return method


@pytest.fixture(autouse=True)
def _no_network(monkeypatch):
    monkeypatch.setattr("distinv.cli.connection.make_client", lambda *_: Client())

    async def no_items(*_):
        return {}

    monkeypatch.setattr("distinv.cli.inventory.lines._find_items", no_items)
    monkeypatch.setattr("distinv.cli.inventory.handlers.uuid4", lambda: "generated")


def inventory_commands(parser):
    """Yield the parsers that `add_command` has created."""
    if parser.get_default("advice") is not None:
        yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for each in action.choices.values():
                yield from inventory_commands(each)


def bare_command(method):
    return add_command(argparse.ArgumentParser().add_subparsers(), "bare", sends(method), "")


COMMANDS = {each.prog.partition(" ")[2]: each for each in inventory_commands(make_parser())}
SHARED = {action.dest for action in bare_command("digest")._actions}
SHARED.add("smallest_unit")  # It changes the quantities, as test_amounts.py checks.


def words_for(action, number):
    """Return the words that give an argument a valid value other than its default."""
    if action.nargs == 0:
        return action.option_strings[:1]
    if action.choices:
        value = next(each for each in action.choices if each != action.default)
    elif action.dest in ("occurred_at", "since"):
        value = f"2026-01-0{number}T08:00"
    elif action.dest == "due":
        value = f"2026-01-0{number}"
    else:
        value = f"A={number}" if "=" in (action.metavar or "") else str(number)
    return [*action.option_strings[:1], value]


def forms_of(parser):
    """Yield command lines for each action of a command, with and without its optional operands."""
    own = [each for each in parser._actions if each.dest not in SHARED]
    steps = [{each: [name]} for each in own if each.dest == "action" for name in each.choices]
    for step in steps or [{}]:
        for is_full in (True, False):
            used = [each for each in own if each.required or (is_full and not each.option_strings)]
            yield {each: words_for(each, 1) for each in used if is_full or each.nargs != "*"} | step


def call_of(parser, form):
    """Return the method and the arguments that a command line calls, or None if it is invalid."""
    words = [word for action in parser._actions for word in form.get(action, ())]
    with suppress(SystemExit, ConfigError, InvalidRequest):
        options = parser.parse_args([*words, "--cluster", "shop", "--servers", "127.0.0.1:1"])
        try:
            options.run(options)
        except Called as call:
            return call.args
    return None


def ignored_options(parser):
    """Return the arguments whose value changes the call in none of the command's forms."""
    forms = [(form, call) for form in forms_of(parser) if (call := call_of(parser, form))]
    assert forms

    def has_effect(action):
        changed = {action: words_for(action, 2)}
        return any(call_of(parser, form | changed) not in (call, None) for form, call in forms)

    own = [each for each in parser._actions if each.dest not in SHARED]
    return [each.dest for each in own if not has_effect(each)]


@pytest.mark.slow
def test_every_builder_has_a_subcommand():
    made = [call_of(parser, form) for parser in COMMANDS.values() for form in forms_of(parser)]
    missing = (calls.BUILDERS | query_builders.BUILDERS).keys() - {each[0] for each in made if each}
    assert missing == INDIRECT.keys(), "add a subcommand in cli/inventory/"


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_reaches_an_argument(name):
    assert ignored_options(COMMANDS[name]) == LOCAL.get(name, []), "name the parameter in `dest`"


@pytest.mark.slow
def test_every_subcommand_that_writes_takes_an_idempotency_key():
    for name, parser in COMMANDS.items():
        made = [call_of(parser, form) for form in forms_of(parser)]
        if any(each and each[0] in calls.BUILDERS for each in made):
            assert "--idempotency-key" in parser.format_usage(), f"{name} needs `add_metadata`"


def test_misnamed_option_is_noticed():
    parser = bare_command("open_count")
    parser.add_argument("--location")
    parser.add_argument("--place")
    assert ignored_options(parser) == ["place"]
