# Three nodes, each a broker and a controller. Run: docker compose -f deploy/compose.yaml up --build
x-node: &node
  image: highwater
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  # With on-failure, the nodes would stay down after a host reboot.
  restart: unless-stopped
  # Time to transfer leadership and flush every open log.
  stop_grace_period: 90s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-settings: &settings
  HIGHWATER_QUORUM: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  HIGHWATER_LISTEN: 0.0.0.0:9092
  # For applications on the host, which cannot resolve names such as node-1.
  HIGHWATER_LISTENERS: host@0.0.0.0:9095
  HIGHWATER_PEER_LISTEN: 0.0.0.0:9093
  HIGHWATER_HTTP_LISTEN: 0.0.0.0:9094
  # Plaintext, inside this network and on the host's loopback only.
  HIGHWATER_INSECURE_LISTEN: "true"
  # Off by default on non-loopback addresses. The port is only published on the host's loopback.
  HIGHWATER_CONSOLE: "on"

services:
  node-1:
    <<: *node
    hostname: node-1
    environment:
      <<: *settings
      HIGHWATER_NODE_ID: 1
      HIGHWATER_ADVERTISED_LISTEN: node-1:9092
      HIGHWATER_ADVERTISED_LISTENERS: host@127.0.0.1:9092
      HIGHWATER_ADVERTISED_PEER_LISTEN: node-1:9093
    volumes: ["node-1:/var/lib/highwater"]
    ports: ["127.0.0.1:9092:9095", "127.0.0.1:9094:9094"]
  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *settings
      HIGHWATER_NODE_ID: 2
      HIGHWATER_ADVERTISED_LISTEN: node-2:9092
      HIGHWATER_ADVERTISED_LISTENERS: host@127.0.0.1:9192
      HIGHWATER_ADVERTISED_PEER_LISTEN: node-2:9093
    volumes: ["node-2:/var/lib/highwater"]
    ports: ["127.0.0.1:9192:9095", "127.0.0.1:9095:9094"]
  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *settings
      HIGHWATER_NODE_ID: 3
      HIGHWATER_ADVERTISED_LISTEN: node-3:9092
      HIGHWATER_ADVERTISED_LISTENERS: host@127.0.0.1:9292
      HIGHWATER_ADVERTISED_PEER_LISTEN: node-3:9093
    volumes: ["node-3:/var/lib/highwater"]
    ports: ["127.0.0.1:9292:9095", "127.0.0.1:9096:9094"]

volumes:
  node-1:
  node-2:
  node-3:
