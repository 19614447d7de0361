"""Record what becomes of each line of a file, for the report."""
