"""The simulated network, disks, servers and clients.

Servers run the real `Engine`, and clients the real `ClientSession`. This package replaces what
surrounds them, so that one seed reproduces a whole run. Read in this order:

- `world` has the virtual time, the unreliable network, and processes that can crash.
- `servers` has one server's lifecycle and turns, and `disk` its disk. The `server_*` modules are
  its parts.
- `clients` runs the random commands that `workload` draws.
- `cluster` holds them all, and has the operations that faults and scenarios apply to them.

The code uses these words:

- A *turn* is one pass of a server's loop, in which it handles its input and sends its output.
- A *trap* is a crash that one of the server's own writes triggers, so that it hits a dangerous
  moment.
- The *fault budget* limits how many disks and voters the faults may take away, so that the cluster
  can still be expected to recover.

On a first reading, skip `shared_log` (a cluster without a leader), `plugins`, `snapshots`, and
`elections`, which only divides a trace into elections.
"""
