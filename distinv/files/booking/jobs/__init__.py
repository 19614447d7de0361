"""Take the rows of a file through the checks, and send them in batches."""
