"""Stage 3: turn cells into rows of named values."""
