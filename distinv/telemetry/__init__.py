"""Metrics and tracing plugins. They require `distinv[metrics]` and `distinv[tracing]`."""
