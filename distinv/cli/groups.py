"""The commands of `distinv`, in the groups that `--help` shows.

Each group imports its modules when it is added, so that a command starts without the code of most
others. These are import statements, because PyInstaller cannot follow a module's name in a string.
"""

from distinv.cli.options import Commands


def _add_running(commands: Commands) -> None:
    from distinv.cli.cluster import status, top
    from distinv.cli.doctor import command as doctor
    from distinv.cli.serving import init, notify, serve, web

    for module in (serve, init, web, status, top, doctor, notify):
        module.add_to(commands)


def _add_stock(commands: Commands) -> None:
    _add_catalog(commands)
    _add_movements(commands)
    _add_back_office(commands)


def _add_catalog(commands: Commands) -> None:
    from distinv.cli.inventory import catalog

    catalog.add_items(commands)
    catalog.add_locations(commands)


def _add_movements(commands: Commands) -> None:
    from distinv.cli.inventory import stock

    stock.add_to(commands)


def _add_back_office(commands: Commands) -> None:
    from distinv.cli.files import commands as files
    from distinv.cli.inventory import catalog, counts, incoming, undo
    from distinv.cli.serving import woocommerce

    incoming.add_to(commands)
    undo.add_to(commands)
    catalog.add_reorder_point(commands)
    counts.add_to(commands)
    files.add_to(commands)
    woocommerce.add_to(commands)


def _add_queries(commands: Commands) -> None:
    from distinv.cli.inventory import queries, watch

    queries.add_levels(commands)
    queries.add_ledger(commands)
    watch.add_to(commands)
    queries.add_checks(commands)


def _add_reservations(commands: Commands) -> None:
    from distinv.cli.inventory import reservations

    reservations.add_to(commands)


def _add_access(commands: Commands) -> None:
    from distinv.cli.cluster import credentials, keys

    keys.add_to(commands)
    credentials.add_to(commands)


def _add_maintenance(commands: Commands) -> None:
    from distinv.cli.cluster import limits, members, plugins
    from distinv.cli.maintenance import archive, recovery, salvage, verify

    members.add_to(commands)
    plugins.add_switch(commands)
    limits.add_to(commands)
    recovery.add_to(commands)
    verify.add_to(commands)
    salvage.add_to(commands)
    archive.add_to(commands)


def _add_trials(commands: Commands) -> None:
    from distinv.cli import completion
    from distinv.cli.cluster import plugins
    from distinv.cli.trials import demo, simulate, torture

    demo.add_to(commands)
    simulate.add_to(commands)
    torture.add_to(commands)
    plugins.add_listing(commands)
    completion.add_to(commands)


GROUPS = {
    "run and monitor a cluster": _add_running,
    "manage items and stock": _add_stock,
    "query the stock": _add_queries,
    "manage reservations": _add_reservations,
    "control access": _add_access,
    "maintain and recover a cluster": _add_maintenance,
    "demos, testing and setup": _add_trials,
}
"""Headings of `distinv --help`, with the function that adds the commands under each."""
_EVERYDAY = (_add_queries, _add_reservations, _add_movements, _add_catalog, _add_back_office)
"""The groups whose commands scripts run most often, with the parts of `_add_stock` in its place."""


def add_until_found(commands: Commands, name: str) -> None:
    """Add groups until one has the command `name`. For an unknown name, that adds all of them."""
    others = [add for add in GROUPS.values() if add not in (*_EVERYDAY, _add_stock)]
    for add in (*_EVERYDAY, *others):
        add(commands)
        if name in commands.choices:
            return
