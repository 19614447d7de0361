"""Import and export of files that people bring."""
