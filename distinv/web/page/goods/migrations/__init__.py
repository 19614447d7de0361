"""Code that only stored data of earlier releases needs. Each module names that data."""
