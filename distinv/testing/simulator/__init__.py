"""Deterministic simulation of clusters and their clients in virtual time.

The main modules are:

- `plan`, `fault_generator`: derive a run's settings and faults from a seed.
- `fault_budget`: limits the faults, so that the cluster can still make progress.
- `schedules`: scripted scenarios that replace the random faults.
- `simulation`: executes a plan.
- `world`, `servers`, `disk`, `clients`, `workload`: the simulated components.
- `checkers`, `model`: verify a run against the reference model.
- `campaign`, `trace`, `shrink`: run many seeds, print one run, and minimize a failing run.
- `injected_bugs`: deliberate bugs that the checkers must detect.
- `hostile`: misbehaving elections that must not affect safety.
"""
