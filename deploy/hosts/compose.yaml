# Runs a host's agent in a container. Run these commands on each host before `quorate up`:
#
#   install -d -m 700 -o 65532 -g 65532 /var/lib/quorate && install -d /usr/local/lib/quorate/etcd
#   REGISTRY=registry.example.com/you docker compose up -d
#
# Without REGISTRY, Docker uses the image of `docker load`.
services:
  agent:
    image: ${REGISTRY:-docker.io/library}/quorate:0.1.0
    # etcd stops with the container, so the agent first stops its member gracefully, as in a rolling restart.
    command: [host, run, --stop-member]
    stop_grace_period: 60s
    network_mode: host
    volumes:
      # With create_host_path: false, Docker reports a missing directory instead of creating an empty one.
      - {type: bind, source: /var/lib/quorate, target: /var/lib/quorate, bind: {create_host_path: false}}
      - {type: bind, source: /usr/local/lib/quorate/etcd, target: /usr/local/lib/quorate/etcd, read_only: true, bind: {create_host_path: false}}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
