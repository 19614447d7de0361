"""`distinv doctor` and its checks.

Start with `command`, which gathers the facts and prints the result. It asks the servers for their
status while `beacon_listener` listens to the network, and it tests a commit. Then read
`diagnosis.diagnose`, which turns the replies and observations into findings. Its rules are grouped
by subject:

- `no_response` explains why no server responds.
- `cluster_health` says whether those that respond can serve.
- `duplicates`, `mismatches`, `resources`, `clocks` and `copies` report the other problems.

`this_machine` and `transport_checks` make tests of their own, on the local machine and on the paths
to the servers.

A *finding* is one line of the output. Only a `bad` one makes the command fail, whereas a `warning`
or a `note` does not (see `findings`). *Observations* are what was seen on the network apart from
the status replies, including the servers of other clusters. A *copy* is a server that never votes.
"""
