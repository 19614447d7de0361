"""Jepsen-style fault injection on real server processes, and a checker for the client histories.

A `campaign` runs the `clients/` against servers while it injects `faults/`. The clients record a
`history`, from which `evidence` derives the order of commands for the `checker`. See
docs/extend/contributing.md.
"""
