"""Turns a call of `run` into a study file, and finds the stored study that the call continues."""
