"""Open a file by a given layout: obey its decisions, and check its guesses against the file."""
