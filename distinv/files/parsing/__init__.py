"""Stage 1: parse a file into rows of cells."""
