# Nodes that run programs of users, with Python and PyTorch:
#   docker/build --python
#   docker compose -f docker-compose.yml -f docker-compose.python.yml up -d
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
    # Download caches and unpacked projects.
    volumes:
      - caches:/var/cache/wallaby
    mem_limit: ${WALLABY_MEMORY:-4g}

volumes:
  caches:
