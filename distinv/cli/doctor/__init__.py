"""`distinv doctor` and its checks."""
