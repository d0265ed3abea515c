# Three nodes in standalone mode, each of which acts as the same Redis server:
#   openssl rand -hex 32 > packaging/secret
#   chmod 640 packaging/secret && sudo chgrp 10001 packaging/secret
#   TRILITH_REQUIREPASS=secret docker compose -f packaging/compose.standalone.yaml up
#   redis-cli -p 6379 -a secret
# Clients on this machine use any of the ports 6379, 6389 and 6399. Containers on the same network can use the name
# `trilith`, which resolves to every running node, with port 6379, or Sentinel at node-1, node-2 and node-3, with port
# 26379, the master name `mymaster` and the same password.
name: trilith-standalone

x-node: &node
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  environment: &environment
    TRILITH_MODE: standalone
    TRILITH_SENTINEL_PORT: 26379
    TRILITH_REQUIREPASS: ${TRILITH_REQUIREPASS:?choose a password}
    TRILITH_SECRET_FILE: /run/secrets/trilith
    # A node that has lost its volume announces the same name, and so replaces its former self.
    TRILITH_REPLACE: "yes"
    TRILITH_JOIN: node-1:6379,node-2:6379,node-3:6379
  networks:
    default:
      aliases:
        - trilith
  secrets:
    - trilith
  stop_grace_period: 60s
  restart: unless-stopped

services:
  node-1:
    <<: *node
    # Bootstraps the cluster if none of the nodes belongs to one, and otherwise joins it.
    environment:
      <<: *environment
      TRILITH_FOUNDER: "yes"
      TRILITH_ANNOUNCE: node-1:6379
    ports:
      - "127.0.0.1:6379:6379"
    volumes:
      - data-1:/data
  node-2:
    <<: *node
    environment:
      <<: *environment
      TRILITH_ANNOUNCE: node-2:6379
    ports:
      - "127.0.0.1:6389:6379"
    volumes:
      - data-2:/data
  node-3:
    <<: *node
    environment:
      <<: *environment
      TRILITH_ANNOUNCE: node-3:6379
    ports:
      - "127.0.0.1:6399:6379"
    volumes:
      - data-3:/data

secrets:
  trilith:
    file: ./secret

volumes:
  data-1:
  data-2:
  data-3:
