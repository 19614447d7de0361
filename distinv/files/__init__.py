"""Import and export of CSV, JSON and spreadsheet files."""
