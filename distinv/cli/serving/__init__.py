"""Commands that run a server or the HTTP API."""
