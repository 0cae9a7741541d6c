# An application with its own registrator, which registers only this project's services, under /services/PROJECT/.
# docs/guides/registrator.md has the steps. This file needs `docker compose`, and does not load in Compose 1.29.
#
# REGISTRY         the registry that has the image, such as registry.example.com/you (default: the image of `docker load`)
# ETCD_HOSTS       the members of the cluster: the contents of the EtcdUser's file `hosts`
# HOST_IP          the address at which clients reach this host
# DOCKER_GID       the group ID of the Docker socket: stat -c %g /var/run/docker.sock
# CREDENTIALS      the directory that holds the EtcdUser's directory, which is named like the project
# CREDENTIALS_GID  the ID of the group that may read the EtcdUser's files
# OPTIONS          further flags, such as -format=json or -listen=:8479
name: shop
services:
  web:
    image: busybox:1.37
    # The server keeps running for 10 seconds after SIGTERM, while clients learn that its key is gone.
    command: [sh, -c, "trap 'sleep 10; exit 0' TERM; mkdir -p /www; hostname >/www/index.html; httpd -f -h /www & wait"]
    stop_grace_period: 15s
    # Docker picks a free host port, so that the old and the new container can run side by side.
    ports: ["80"]
    labels: { SERVICE_NAME: web }
    healthcheck: { test: [CMD, wget, -q, --spider, "http://127.0.0.1/"], interval: 2s }
    restart: always
    # `docker compose down` then stops the registrator last, after it has removed this service's keys.
    depends_on:
      registrator: { condition: service_started }
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    command: >-
      -compose-project=${COMPOSE_PROJECT_NAME} -ip=${HOST_IP:?} -retry-attempts=-1
      ${OPTIONS:-} etcds://${ETCD_HOSTS:?}/services/${COMPOSE_PROJECT_NAME}
    # With the host network, the container has the host's name, so a recreated container finds its keys again.
    network_mode: host
    # The parent directories are mounted, because Docker replaces its socket and Quorate replaces the user's directory.
    volumes: ["/var/run:/host/run:ro", "${CREDENTIALS:-/var/lib/quorate-users}:/users:ro"]
    environment:
      DOCKER_HOST: unix:///host/run/docker.sock
      ETCD_CA_CERT_FILE: /users/${COMPOSE_PROJECT_NAME}/ca.crt
      ETCD_CERT_FILE: /users/${COMPOSE_PROJECT_NAME}/tls.crt
      ETCD_KEY_FILE: /users/${COMPOSE_PROJECT_NAME}/tls.key
    user: "65532:${DOCKER_GID:?}"
    group_add: ["${CREDENTIALS_GID:?}"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: always
