"""Deterministic simulation of clusters and their clients in virtual time (docs/verification.md).

`plan` and `fault_generator` derive a run's settings and `faults` from a seed. `simulation` executes
the plan in a `world` of `servers`, each with a `disk`, and `clients` that run a `workload`.
`checkers` verify the run against a reference `model`, and `fault_budget` limits the faults so that
progress remains possible. `schedules` are scripted scenarios that replace the random faults.

`campaign` runs many seeds, `trace` prints a single run, and `shrink` minimizes a failing run. The
bugs in `injected_bugs` prove that the checkers detect failures, and the `hostile` elections
prove that safety does not depend on the election.
"""
