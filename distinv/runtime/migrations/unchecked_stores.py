"""Verify a store that has no checksums, and so may have unnoticed damage.

Needed by: stores of protocols 1 to 3.
"""

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.recheck import RecheckHost
from distinv.runtime.resources import Plan


async def verify_older_store(host: RecheckHost, plan: Plan) -> None:
    """Verify a store whose rows lack checksums, because new checksums would hide its damage.

    Invariant: the rows get no checksums until a verification has passed. A restart therefore
    finds the same damage again.
    """
    machine = host.engine.machine
    if not isinstance(machine, StateMachine) or not machine.seq or machine.has_checksums:
        return
    machine.awaits_verification = True
    while machine.awaits_verification:
        if machine is not host.engine.machine or host.renewing:
            return  # The store has been replaced, or is about to be.
        try:
            verified_copy = await host.copy_store()
            verified_copy.close()
            machine.awaits_verification = False
        except StoreDamaged:
            return  # The repair reports the damage.
        except StorageError as error:
            problem = f"cannot verify the store, so it gets no checksums yet: {error}"
            plan.observer_group.log(problem, "warning")
            await host.sleep(plan.config.timing.snapshot_rest_ceiling_us)
