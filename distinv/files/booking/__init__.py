"""The job of an import, and its undo.

The job reads an opened file with `reading`, and checks its rows with `checking` and `timing`. It
then sends the commands, and reports the result.
"""
