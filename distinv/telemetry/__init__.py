"""Metrics and traces, as plugins. They need `distinv[metrics]` and `distinv[tracing]`."""
