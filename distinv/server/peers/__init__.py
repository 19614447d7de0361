"""Finding other servers, and telling them apart from strangers and copies."""
