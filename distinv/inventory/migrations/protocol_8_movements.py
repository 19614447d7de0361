"""The rejection of reported movements that protocol 8 knows only as requests.

Needed by: log entries of protocol 8.
"""

from distinv.inventory.protocol.commands import Command
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.wire.versions import Since


def check_reports(command: Command, protocol: int) -> None:
    """Reject a reported transfer or adjustment under protocol 8, exactly as release 0.8 does.

    The version gate keeps such a command out of the log. If one got there anyway, a server of that
    release could decode it, and so would not stop with `UpgradeNeeded`.
    """
    if not Since.SHORTFALLS <= protocol < Since.REPORTED_MOVES:
        return
    for operation in command.operations:
        if operation.about.has_happened and operation.happened_since != Since.SHORTFALLS:
            raise error_of(Reason.ONLY_A_REQUEST)
