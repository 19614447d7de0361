"""Tasks, threads and processes, under asyncio, trio and gevent, and across a fork."""
