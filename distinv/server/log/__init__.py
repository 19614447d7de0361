"""Distribution of the log, and the settings that it records."""
