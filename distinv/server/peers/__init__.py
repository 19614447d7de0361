"""Finding other servers, and telling them apart from strangers and copies.

Start with `handler`, which dispatches the messages that need no link. `announcer` sends and
receives beacons, and owns most of the other components. `server_list` builds the list of servers
that clients and `distinv status` see. The votes are not decided here, but in `distinv.core`.

The other modules each deal with one situation, so read only the one that you need:

- Another cluster has our name, and is a *namesake*. An unused cluster then *dissolves*, and its
  servers join the other (`dissolving`). If both have data, `namesakes` only reports that. A
  restored cluster waits until its namesakes have stopped (`../clients/restore_gate.py`).
- Another process has our id, because a data directory was copied (`duplicate_identity`, and
  `identity_check` at startup).
- This server must start over under a new id (`lost_journal`). Its *affiliation* is the cluster and
  the former ids that it remembers without a log (`affiliation`).
- A learner was started with `--never-vote`, and is a *copy* (`copies` and `copy_records`).
- An operator wants to stop a server (`stop_safety`). A *cut* is a pair of voters that reach the
  leader, but not each other (`contacts`).
- Discovery no longer leads to a server. A *hint* is its last known address (`address_hints`).
- A probe finds a peer's port closed (`refusals`).

You can skip `discovery_watch` and `voter_watch`, which only write log messages.
"""
