"""Observes and serves the loop in which user code reads its shards."""
