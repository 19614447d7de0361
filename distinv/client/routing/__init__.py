"""Finding the servers, and choosing the one to use."""
