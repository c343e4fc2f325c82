# Nodes that run users' code, with Python and PyTorch:
#   docker/build --python     also adds this file to COMPOSE_FILE in .env
#   docker compose up -d
# Whoever may submit studies can run code here. It runs under other user ids, without the node's environment,
# and cannot read the cluster secret. That requires the node itself to run as root.

services:
  node:
    image: wallaby:python
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID, SYS_PTRACE]
    # Reaps orphaned processes.
    init: true
    tmpfs:
      - /tmp:size=4g,mode=1777,exec
      # Hides the secret from programs, whatever the mode of its file.
      - /run/secrets:size=64k,mode=0700
    # Download caches and unpacked projects.
    volumes:
      - caches:/var/cache/wallaby
    # A DataLoader passes batches through /dev/shm, which is 64 MB by default.
    shm_size: 2g
    mem_limit: ${WALLABY_MEMORY:-4g}

volumes:
  caches:
