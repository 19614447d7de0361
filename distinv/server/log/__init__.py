"""Distribution of the log, and the settings and time that it records."""
