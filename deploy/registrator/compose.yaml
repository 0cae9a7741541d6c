# Runs the registrator with least privilege. Set these variables, and run `docker compose up -d` in this directory.
#
# REGISTRY    the registry that has the image, such as registry.example.com/you (default: the image of `docker load`)
# ETCD        the registry URI, with the etcd endpoints and the key prefix
# HOST_IP     the address at which clients reach this host
# DOCKER_GID  the group ID of the Docker socket: stat -c %g /var/run/docker.sock
# LISTEN      the address of /metrics and /readyz; use :8479 for a Prometheus on another host
# OPTIONS     further flags, such as -output=traefik=traefik
#
# The keys stay in place while the registrator is upgraded. After `docker compose down`, they expire within 30 seconds.
services:
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    command: >-
      -ip=${HOST_IP:?} -listen=${LISTEN:-127.0.0.1:8479} -retry-attempts=-1
      ${OPTIONS:-} "${ETCD:-etcd://127.0.0.1:2379/registrator}"
    # With the host network, the container has the host's name, which is the first part of each service ID.
    network_mode: host
    # Docker may recreate its socket when it restarts, so the directory is mounted.
    volumes: ["/var/run:/host/run:ro"]
    environment: { DOCKER_HOST: "unix:///host/run/docker.sock" }
    user: "65532:${DOCKER_GID:?}"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 128m
    restart: always
