"""Storage, the extension point that keeps a server's promises and log on disk.

Start with the contract in `api.py`, and its simplest implementation in `memory.py`. The default is
`journal.py`, with its file format in `format.py` and the locations of its entries in `index.py`.

Three modules read a whole journal or its end, for different purposes:

- `scan.py` verifies it at startup, and stops at the first damage.
- `remains.py` recovers what is left of a damaged one, with the help of `sectors.py`.
- `tail.py` reads its last entries for tools such as backup, with the help of `fragments.py`.

The code uses these words, and `format.py` defines the parts of a file:

- A *commit* makes a list of *records* durable, as one *write* in a *segment* file. It is unrelated
  to the commit of an entry by a quorum. An *entry* of the log is one kind of record.
- The *promise* is the highest ballot that the server has promised in an election.
- The *base* is the position after which the log starts. A compaction or a snapshot moves it.
- A write is *torn* if a crash interrupted it. It was never acknowledged, so dropping it is safe.
- A *gap* is a place where damage may have destroyed a complete write.

On a first reading, skip `remains.py`, `tail.py` and their helpers.
"""
