"""The runtime, which runs a server's engine with real sockets, files, threads and a clock.

Read in this order:

- `cluster.py` has `Cluster`, the public class that runs one server.
- `startup.py` opens the network and builds the engine. `resources.py` opens the data directory.
- `driver.py` is the server loop. `storage_thread.py` and `workers.py` do its blocking work.

`data_dir/` manages a server's files, and `maintenance/` has backup and restore.
`known_servers.py` records where the clusters of this machine have their data.

The code uses these words:

- The *journal* holds the log, and the *store* the state that results from applying it. The store is
  *flushed* when its transaction is committed, so it usually lags behind the journal.
- A *turn* is one iteration of the server loop. It never awaits.
- A *stand-in* is an empty store or storage in memory, which takes the place of a damaged one.
- A server *starts over* when it replaces its engine without ending the process. It first archives
  its data if its cluster has dissolved, its disk was rolled back or its journal is lost.
- A *relay* is a server on a shared log. It has no vote.

On a first reading, skip the handling of damage (`journal_repair.py` and `recheck.py`), the events
for observers (`observers.py` and `instrumentation.py`) and `migrations/`. `backup.py`,
`download.py` and `verification.py` only export names from `maintenance/`.
"""
