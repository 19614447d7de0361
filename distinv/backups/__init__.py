"""The daily backups of `distinv serve`, and the backups that the live page offers.

`schedule.py` runs beside the server, and decides when a backup is due. `job.py` takes it in a child
process. `folder.py` names and rotates the files, and `status.py` is the state that the page shows.
`disk.py` notices a missing disk, and `progress.py` a data directory that was rolled back.
`fetching.py` downloads a backup for a visitor of the page.
"""
