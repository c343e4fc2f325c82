# The cluster on AMD or Intel GPUs, by Vulkan: all nodes, because a study stays within one
# numerics class.
#   docker/build --gpu vulkan
#   echo COMPOSE_FILE=docker-compose.yml:docker-compose.vulkan.yml >>.env
#   docker compose up -d
# The devices belong to a group of the host: `stat -c %g /dev/dri/renderD128` says which.

services:
  node:
    image: ${WALLABY_IMAGE:-wallaby:vulkan}
    devices: ["/dev/dri:/dev/dri"]
    group_add: ["${WALLABY_RENDER_GROUP:-109}"]
    environment:
      WALLABY_NODE_DEVICE: wgpu
      # Every node sees all GPUs, and takes one by a lock in this folder.
      WALLABY_NODE_GPU_LOCKS: /data/gpus
      # Where the driver caches compiled kernels.
      HOME: /data
