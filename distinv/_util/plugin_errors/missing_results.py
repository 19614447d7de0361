"""The error for a plugin's method that returns None, usually because it lacks a `return`."""

from typing import NoReturn

from distinv._util.plugin_errors.exception_reports import report_exception
from distinv.errors import PluginError

_ACTIONS = {
    "election": "a list of actions, such as [Nominate(node)]; for no action, `return []`",
    "multicast": "a list of actions, such as [Unicast(peer, body)]; for no action, `return []`",
}
"""The result of every event handler of these kinds."""

_DATAGRAMS = "a list of datagrams, such as [(payload, (host, port))]"

RESULTS = {
    "discovery": {"targets": "a list of addresses, such as [(host, port)]; for none, `return []`"},
    "transport": {
        "address": "the bound address, as (host, port)",
        "payload_bytes": "the maximum size of a datagram, such as 1200",
        "receive": _DATAGRAMS,
        "join_group": "a GroupListener, which has `async def receive(self)`",
    },
    "group listener": {"receive": _DATAGRAMS},
    "storage": {
        "recover": "Recovered(node, cluster_name, promised, entries, birth, torn), even if empty",
        "read": "a list of the entries from `first` on, such as [entry]",
    },
    "log": {
        "append": "the index of the new record as an int, such as 1 for the first",
        "last_index": "the index of the last record as an int; for an empty log, `return 0`",
        "names": "a list of the names of the blobs; for none, `return []`",
        "warnings": "a list of strings; for none, `return []`",
    },
}
"""The results of the other kinds. Predicates are omitted, because None works as False."""


def required_result[Result](kind: str, method: str, result: Result | None) -> Result:
    """Return the result of a plugin's method, or raise PluginError if it is None."""
    if result is None:
        expected = _ACTIONS.get(kind) or RESULTS[kind][method]
        refuse_call(f"{method}() of the {kind} returned None, but must return {expected}")
    return result


def refuse_call(message: str, *_arguments: object) -> NoReturn:
    """Raise a PluginError that counts as a bug in the plugin."""
    error = PluginError(message)
    report_exception(error)  # A trial would otherwise take one of distinv's errors for a fault.
    raise error
