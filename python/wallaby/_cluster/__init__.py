"""What Slurm, Ray and Spark share: starting the nodes, and distributed tables."""
