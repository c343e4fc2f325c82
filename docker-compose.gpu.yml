# The cluster on NVIDIA GPUs: all nodes, because a study stays within one numerics class.
#   docker/build --gpu cuda
#   echo COMPOSE_FILE=docker-compose.yml:docker-compose.gpu.yml >>.env
#   docker compose up -d
# With Vulkan instead of CUDA, on the same GPUs:
#   docker/build --gpu vulkan
#   and add WALLABY_IMAGE=wallaby:vulkan and WALLABY_DEVICE=wgpu to .env
# On AMD and Intel GPUs take docker-compose.vulkan.yml in its place.

services:
  node:
    image: ${WALLABY_IMAGE:-wallaby:cuda}
    environment:
      WALLABY_NODE_DEVICE: ${WALLABY_DEVICE:-cuda}
      NVIDIA_DRIVER_CAPABILITIES: compute,graphics,utility
      # Every node sees all GPUs, and takes one by a lock in this folder.
      WALLABY_NODE_GPU_LOCKS: /data/gpus
      # Where the driver caches compiled kernels.
      HOME: /data
    deploy:
      resources:
        reservations:
          devices:
            - driver: nvidia
              count: all
              capabilities: [gpu]
