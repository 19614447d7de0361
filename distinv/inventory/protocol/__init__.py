"""Log and wire formats of commands, outcomes, queries and rejections.

Servers and clients share this package. Logs and stores outlive a release, so tags, numbers and the
order of fields never change, and new ones are appended.

Start with `Ship` in `operations.stock`, and with `declarations`, which explains its decorator.
`commands` combines and validates operations, `outcomes` has their results, and `history` has the
form in which the ledger keeps them. `queries` has the reads, and `query_results` their results.

The code uses these words, besides those of `apply`:

- A *row*, such as `LevelRow`, is an immutable value that tables, outcomes and queries share.
- An operation *touches* its *targets*, from which permissions and routing are derived.
- A *kind* says what an effect did, such as `SHIP` (`kinds`).
- A movement's *reason* is the caller's text, and a few reasons have a *meaning* (`reasons`). Kind
  and meaning give the *cause* that reports show: a `ship` of "damaged" goods is not sold, but
  adjusted (`causes`). The *evident* cause is the one that a client assumes without further facts.
- A `Reason` in `rejections` is unrelated. It is the stored code of a rejection.

On a first reading, skip `compatibility` and `tolerant` (later releases), `barcodes`
and `gtins` (scanned codes), `ownership` (partitions) and `split_sheets`.
"""
