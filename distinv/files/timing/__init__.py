"""Use the times in a file, or ask about those whose omission would change the stock."""
