"""The interface that callers use: methods, their arguments and results, the embedded store."""
