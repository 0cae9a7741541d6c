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
      SOCKET_PATH: /host/run/docker.sock
    # Docker may recreate its socket when it restarts, so the directory is mounted.
    volumes: ["/var/run:/host/run:ro"]
    ports: ["127.0.0.1:2375:2375"]
    labels: { SERVICE_IGNORE: "1" }
    restart: always
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    command: >-
      -ip=${HOST_IP:?} -listen=${LISTEN:-127.0.0.1:8479} -retry-attempts=-1
      ${OPTIONS:-} "${ETCD:-etcd://127.0.0.1:2379/registrator}"
    network_mode: host
    volumes: ["${CREDENTIALS:-/dev/null}:/users:ro"]
    environment:
      - DOCKER_HOST=tcp://127.0.0.1:2375
      - ETCD_CA_CERT_FILE=/users/registrator/ca.crt
      - ETCD_CERT_FILE=/users/registrator/tls.crt
      - ETCD_KEY_FILE=/users/registrator/tls.key
      # Without CREDENTIALS, these lines empty the three variables again, which turns TLS off. With it, they name
      # variables that nothing reads. Compose 1.29 has no other way to set a variable conditionally.
      - ETCD_CA_CERT_FILE${CREDENTIALS:-}=
      - ETCD_CERT_FILE${CREDENTIALS:-}=
      - ETCD_KEY_FILE${CREDENTIALS:-}=
    user: "65532:65532"
    group_add: ["${CREDENTIALS_GID:-65532}"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: always
