# The agent of a host in a container. On each host, before `quorate up`:
#
#   install -d -m 700 -o 65532 -g 65532 /var/lib/quorate && install -d /usr/local/lib/quorate/etcd
#   docker compose up -d
services:
  agent:
    image: quorate:dev
    # etcd ends with its container, so it leaves as in a roll first.
    command: [host, run, --stop-member]
    stop_grace_period: 60s
    network_mode: host
    volumes:
      # In this form a folder that is missing is an error, and is not made empty.
      - {type: bind, source: /var/lib/quorate, target: /var/lib/quorate, bind: {create_host_path: false}}
      - {type: bind, source: /usr/local/lib/quorate/etcd, target: /usr/local/lib/quorate/etcd, read_only: true, bind: {create_host_path: false}}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
