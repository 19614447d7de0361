"""The clients of a campaign, and the recording of their calls."""
