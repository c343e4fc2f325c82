"""What `worker` runs inside a trial's process."""
