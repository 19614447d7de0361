"""The command builders, by topic. `distinv.api.calls` collects them."""
