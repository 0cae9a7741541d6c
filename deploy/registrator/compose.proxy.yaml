# Runs the registrator behind a read-only Docker socket proxy. A compromised registrator can then list and inspect
# containers, but cannot start any. Run `docker compose -f compose.proxy.yaml up -d` in this directory.
# compose.yaml describes the variables.
services:
  docker-proxy:
    image: tecnativa/docker-socket-proxy
    environment:
      # The registrator needs /containers/json, /containers/ID/json, /networks/ID, /events, /_ping and /version, and no writes.
      CONTAINERS: 1
      NETWORKS: 1
      EVENTS: 1
      PING: 1
      VERSION: 1
      POST: 0
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    ports: ["127.0.0.1:2375:2375"]
    restart: always
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    command: ["-ip=${HOST_IP:?}", "${ETCD:-etcd://127.0.0.1:2379/registrator}"]
    network_mode: host
    environment: { DOCKER_HOST: "tcp://127.0.0.1:2375" }
    user: "65532:65532"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: always
    depends_on: [docker-proxy]
