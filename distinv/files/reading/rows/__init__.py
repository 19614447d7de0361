"""Turn cells into rows of named values, by a layout."""
