"""The till, which records receipts on its own disk, and books them as soon as it can.

The `journal` says what happened, and a receipt's `traces` say what is booked. `booking` books the
difference, and lists the invariants. `bookkeeper` decides which receipts are next, and
`lockstep` lets them share round trips.

Start with `register`, which writes a sale to the journal without the servers. Then follow one
receipt through `traces`, `planning`, which chooses its next command, and `booking`, which sends it.
A receipt's *trace* is everything that the inventory has booked of it.

On a first reading, skip `continuity` and `ledger_search` (a restored inventory or journal), `clock`
(correcting the till's times), `decisions` (voids and dismissals), `batches`, and `journal_file` and
`journal_recovery` (the SQLite file).
"""
