"""Stage 2: suggest what the columns of a file mean."""
