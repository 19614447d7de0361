"""Parse a file into rows of cells. An import does this first."""
