"""Stores a function or class of this process, so that other processes can load it."""
