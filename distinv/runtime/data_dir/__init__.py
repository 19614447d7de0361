"""The files of a server's data directory, apart from the journal and the store themselves.

Start with `own_files.py`, which names everything that a server may move or delete. Then read
`startup_check.py`, which checks that the store and the journal agree. `old_data.py` archives both
when a server starts over. `kept_stores.py` keeps the stores that a snapshot has replaced, and
`uncompared_stores.py` decides whether one of them has commands that the cluster lacks.

The code uses these words:

- The *mark* is the last log entry that the server has applied. `applied_file.py` saves it, so that
  other processes can tell how far the store's file lags behind.
- The *affiliation* is the server's cluster and its ids there. An *abstention* keeps a server from
  being promoted automatically. `membership_files.py` saves both outside the journal.
- An *archive* is a folder with a server's earlier data. It is unrelated to `distinv archive`.
- A store is *contradicted* if the cluster's history lacks its last command, and is then never
  deleted. It is *uncompared* until that is known, and *released* once it may be deleted.
- A *foreign* file is one that the server has not created, such as the operator's key file.

Each module whose name ends in `_file` reads and writes one small file, and can be skipped until you
need that file. docs/extend/storage.md lists the files and their formats.
"""
