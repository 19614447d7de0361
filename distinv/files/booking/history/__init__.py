"""Find out from the ledger and the history what earlier imports have booked.

`marks` writes and reads the notes by which the importer knows its own commands. `booked_rows` reads
their rows, and `backorders` the orders that still wait. `import_history` reconstructs one import,
and `reimport` finds what an undo has left of it.

On a first reading, skip `senders` (who sent a command), `rebookings` (rows that a later count has
included) and `moved_stock` (stock from another inventory).
"""
