"""Tools that work on a store from outside the server loop, such as backup and restore.

Start with `backup.py` and `restore.py`. They show the pattern of most tools: work on a private
copy, check it, and only then give it its final name. `stores.py` has the shared checks.

- `download.py` takes a backup over the network. `doubts.py` and `succession.py` judge a backup.
- `new_cluster.py` and `new_log.py` found a cluster on a store, and `rewind.py` first drops the
  history from a given point on. `recovery.py` founds one on a server that has lost its majority.
- `verification.py` compares a store with its ledger, and `ledger_archive.py` moves old history out.
- `salvage.py` saves what can be proved of a damaged store, with the help of `rebuild.py`.

The code uses these words:

- The *backlog* is the committed entries that are in the journal, but not yet in the store's file
  (`backlog.py`). The *mark* is the last entry that the server has applied.
- A *replay* computes the stock from the history. The history up to the *horizon* has been archived,
  and a *gap* is a range of commands that was lost to damage.
- A restore *skips* the seqs and ids that the old cluster may have issued after the backup.
- A store is *outvoted* if a majority of the servers has contradicted its state.

On a first reading, skip `rebuild.py`, `derived_rows.py`, `replay_failure.py` and `ownership.py`.
"""
