"""Starts `worker` in a new interpreter: for a trial that cannot be a fork, and for its other ranks."""
