# Gives this host's containers DNS names: the registrator writes records to etcd, and CoreDNS serves them. Set the variables
# below, and run these commands in this directory:
#
#   docker compose up -d
#   docker run -d -p 8080:80 --name web nginx
#   dig @127.0.0.1 -p 1053 SRV nginx.cluster.local
#
# Upgrade the registrator with `docker compose up -d registrator`, which leaves CoreDNS running.
#
# REGISTRY    the registry that has the image, such as registry.example.com/you (default: the image of `docker load`)
# ETCD        the host and port of etcd, such as 10.9.17.201:2379
# HOST_IP     the address at which clients reach this host
# DOCKER_GID  the group ID of the Docker socket: stat -c %g /var/run/docker.sock
services:
  registrator:
    image: ${REGISTRY:-docker.io/library}/quorate-registrator:0.1.0
    # The CoreDNS etcd plugin reads this format and prefix for the domain cluster.local.
    command: >-
      -ip=${HOST_IP:?} -retry-attempts=-1
      -format=skydns etcd://${ETCD:?}/skydns/local/cluster
    # With the host network, the container has the host's name, which is part of every key.
    network_mode: host
    # Docker may recreate its socket when it restarts, so the directory is mounted.
    volumes: ["/var/run:/host/run:ro"]
    environment: { DOCKER_HOST: "unix:///host/run/docker.sock" }
    user: "65532:${DOCKER_GID:?}"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: always
  coredns:
    image: coredns/coredns:1.12.0
    command: ["-conf", "/Corefile"]
    network_mode: host
    environment: { ETCD: "${ETCD:?}" }
    labels: { SERVICE_IGNORE: "1" }
    volumes: ["./Corefile:/Corefile:ro"]
    read_only: true
    restart: always
