"""Take the rows of a file through the checks of the earlier folders, and send them in batches.

`importing` has the steps that all imports share. Its `first_pass` parses the rows into the `spool`.
`batching` divides them and builds the commands, and `batches` sends those.

On a first reading, skip `copied_partition` (stock from another inventory), `name_records` (items
that are known by name) and `pacing` (how many batches are sent at once).
"""
