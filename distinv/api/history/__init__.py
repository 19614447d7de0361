"""The typed view of the history, through which imports, exports and the page read the past.

The view is internal. It hides the stored rows, the queries that fetch them, and the differences
between the servers' releases.
"""
