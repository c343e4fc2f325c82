"""What the model classes share: checkpoints, batches, losses and checks."""
