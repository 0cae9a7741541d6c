# Runs the registrator with least privilege. Set these variables, and run `docker compose up -d` in this directory.
# The command `docker-compose` of version 1.29 works too.
#
# REGISTRY         the registry that has the image, such as registry.example.com/you (default: the image of `docker load`)
# ETCD             the registry URI, with the etcd endpoints and the key prefix; it starts with etcds:// for TLS
# HOST_IP          the address at which clients reach this host
# DOCKER_GID       the group ID of the Docker socket: stat -c %g /var/run/docker.sock
# CREDENTIALS      for TLS, the directory that holds registrator/ca.crt, tls.crt and tls.key, such as /var/lib/quorate-users
# CREDENTIALS_GID  for TLS, the ID of the group that may read those files
# LISTEN           the address of /metrics and /readyz; use :8479 for a Prometheus on another host
# OPTIONS          further flags, such as -output=traefik=traefik
#
# The keys stay in place while the registrator is upgraded. After `docker compose down`, they expire within 30 seconds,
# or never with -ttl 0. "Retire a host" in docs/guides/registrator.md shows how to remove them.
services:
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    command: >-
      -ip=${HOST_IP:?} -listen=${LISTEN:-127.0.0.1:8479} -retry-attempts=-1
      ${OPTIONS:-} "${ETCD:-etcd://127.0.0.1:2379/registrator}"
    # With the host network, the container has the host's name, which is the first part of each service ID.
    network_mode: host
    # The parent directories are mounted, because Docker replaces its socket and Quorate replaces the user's directory.
    volumes: ["/var/run:/host/run:ro", "${CREDENTIALS:-/dev/null}:/users:ro"]
    environment:
      - DOCKER_HOST=unix:///host/run/docker.sock
      - ETCD_CA_CERT_FILE=/users/registrator/ca.crt
      - ETCD_CERT_FILE=/users/registrator/tls.crt
      - ETCD_KEY_FILE=/users/registrator/tls.key
      # Without CREDENTIALS, these lines empty the three variables again, which turns TLS off. With it, they name
      # variables that nothing reads. Compose 1.29 has no other way to set a variable conditionally.
      - ETCD_CA_CERT_FILE${CREDENTIALS:-}=
      - ETCD_CERT_FILE${CREDENTIALS:-}=
      - ETCD_KEY_FILE${CREDENTIALS:-}=
    user: "65532:${DOCKER_GID:?}"
    group_add: ["${CREDENTIALS_GID:-65532}"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 128m
    restart: always
