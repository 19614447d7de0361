"""Record what becomes of each line of a file, for the report of an import.

`tally` tracks whether a line is applied, rejected or ignored. `rejected_lines` writes the file of
errors, and `reporting` names the new shortfalls.
"""
