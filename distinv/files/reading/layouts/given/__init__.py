"""Open a file by a saved layout: obey its decisions, and check its guesses against the file."""
