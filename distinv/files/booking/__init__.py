"""Stage 5: send the commands and report the result, or undo them."""
