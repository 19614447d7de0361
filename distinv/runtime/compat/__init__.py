"""Code that only earlier releases need. Each module names those releases."""
