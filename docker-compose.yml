# A cluster on one machine. All nodes are alike: three of them vote, and another replaces one that is lost.
#   docker/build                           builds the image and generates the cluster secret
#   docker compose up -d                   starts four nodes
#   docker compose up -d --scale node=8
# Settings, in the environment or in `.env`:
#   WALLABY_SLOTS                          concurrent units per node
#   WALLABY_CPUS, WALLABY_MEMORY           limits per node; 0 is none, which rootless Docker may need
#   WALLABY_PORTS, WALLABY_WEB_PORTS       host ports for clients and for the dashboard, one per node
#   WALLABY_IMAGE, WALLABY_LOG
#   WALLABY_SECRET_FILE                    docker/build reads it too, from the environment only

services:
  node:
    image: ${WALLABY_IMAGE:-wallaby:latest}
    # The image is built locally, and is in no registry.
    pull_policy: never
    command: ["node"]
    scale: 4
    restart: unless-stopped
    stop_grace_period: 15s
    user: "10001:10001"
    read_only: true
    tmpfs:
      - /tmp:size=64m,mode=1777
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges:true
    cpus: ${WALLABY_CPUS:-1.0}
    mem_limit: ${WALLABY_MEMORY:-1g}
    pids_limit: 512
    logging:
      driver: json-file
      options: { max-size: 10m, max-file: "3" }
    networks: [cluster]
    ports:
      - "127.0.0.1:${WALLABY_PORTS:-7701-7716}:7701/tcp"
      - "127.0.0.1:${WALLABY_WEB_PORTS:-7780-7795}:7780/tcp"
    secrets: [cluster_secret]
    healthcheck:
      test: ["CMD", "wallaby", "nodes", "--cluster", "/etc/wallaby/self.toml"]
      interval: 15s
      timeout: 10s
      retries: 3
      start_period: 30s
    environment:
      WALLABY_CLUSTER_SECRET_FILE: /run/secrets/cluster_secret
      # Resolves to all nodes.
      WALLABY_CLUSTER_SEEDS: node:7701
      WALLABY_CLUSTER_VOTERS: "3"
      WALLABY_CLUSTER_REPLICAS: "2"
      # Each node claims a numbered folder of the shared volume, so a recreated container finds its data.
      WALLABY_NODE_DATA: "/data/{n}"
      WALLABY_NODE_NAME: "node{n}"
      WALLABY_NODE_LISTEN: 0.0.0.0:7701
      # The hostname, with this port.
      WALLABY_NODE_ADVERTISE: ":7701"
      # The dashboard. `docker compose exec node wallaby user add NAME` prints a token for it.
      WALLABY_NODE_WEB: 0.0.0.0:7780
      # Where an open page looks for the other nodes if its own fails.
      WALLABY_NODE_WEB_ADVERTISE: 127.0.0.1:${WALLABY_WEB_PORTS:-7780-7795}
      WALLABY_NODE_SLOTS: ${WALLABY_SLOTS:-1}
      # Passed on if it is set.
      WALLABY_LOG:
    volumes:
      - nodes:/data
      - ./examples:/wallaby/examples:ro

networks:
  cluster:

volumes:
  nodes:

secrets:
  cluster_secret:
    file: ${WALLABY_SECRET_FILE:-./secrets/cluster.secret}
