"""Jepsen-style fault injection on real server processes, and a checker for the client histories.

See docs/extend/contributing.md. From the bottom up:

- `history`: the record of client calls, stored as JSON Lines
- `evidence` and `checker`: validation of a history
- `plan`: the fault schedule, generated from a seed
- `network`, `namespaces` and `disk`: the fault injection mechanisms
- `nemesis`: execution of the fault schedule
- `workload`: the clients
- `campaign`: a complete test run
"""
