# Nodes that run programs of users, with Python and PyTorch:
#   docker/build --python     also adds this file to COMPOSE_FILE in .env
#   docker compose up -d
# Whoever may submit studies may run programs here. They run as users of their own, without the environment of
# the node, and cannot read the secret of the cluster. For that the node itself has to be root.

services:
  node:
    image: wallaby:python
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID, SYS_PTRACE]
    # What programs leave behind is somebody's to take away.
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
