"""Deterministic simulation of clusters and their clients in virtual time.

A seed draws a `plan`, and a `simulation` executes it. `schedules` holds scripted scenarios that
replace the plan's random faults. `injected_bugs` and the `hostile` elections test the checks and
the core.

Each part imports only those before it: `checks/`, `cluster/`, `faults/`, `plan`, `scenario`,
`pictures/`, `simulation`, `commands/`.
"""
