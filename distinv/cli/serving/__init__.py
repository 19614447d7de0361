"""Commands that create a cluster, or run a server or the HTTP API."""
