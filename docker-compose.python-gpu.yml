# One node that runs users' code on all NVIDIA GPUs of a server. It needs the NVIDIA Container Toolkit.
#   docker/build --python --gpus --requirements requirements.txt     also selects this file in .env
#   docker compose up -d
# Several nodes would not know of each other's trials, and would give one GPU to two of them.

services:
  node:
    scale: 1
    cpus: ${WALLABY_CPUS:-0}
    mem_limit: ${WALLABY_MEMORY:-0}
    # DataLoader workers and their threads count.
    pids_limit: 32768
    shm_size: 16g
    environment:
      WALLABY_CLUSTER_VOTERS: "1"
      WALLABY_CLUSTER_REPLICAS: "1"
      # A study's resources.gpus decides how many of its trials run at once.
      WALLABY_NODE_SLOTS: ${WALLABY_SLOTS:-16}
      NVIDIA_DRIVER_CAPABILITIES: compute,utility
    deploy:
      resources:
        reservations:
          devices:
            - driver: nvidia
              count: all
              capabilities: [gpu]
