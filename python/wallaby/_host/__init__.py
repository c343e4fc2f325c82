"""This process and its machine: paths, temporary folders, the project's files, and whether a fork is safe."""
