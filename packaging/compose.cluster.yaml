# A cluster of three nodes with three replicas:
#   openssl rand -hex 32 > packaging/secret
#   chmod 640 packaging/secret && sudo chgrp 10001 packaging/secret
#   TRILITH_REQUIREPASS=secret docker compose -f packaging/compose.cluster.yaml up
#   redis-cli -c -p 6379 -a secret
# Each node publishes its own port, and redirects cluster clients to 127.0.0.1. If they run in containers on the same
# network, remove TRILITH_CLIENT_HOST.
x-node: &node
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  environment: &environment
    TRILITH_REQUIREPASS: ${TRILITH_REQUIREPASS:?choose a password}
    TRILITH_SECRET_FILE: /run/secrets/trilith
    # A node that has lost its volume announces the same name, and so replaces its former self.
    TRILITH_REPLACE: "yes"
    TRILITH_JOIN: node-1:6379,node-2:6389,node-3:6399
    TRILITH_CLIENT_HOST: 127.0.0.1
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
      TRILITH_PORT: 6379
      TRILITH_ANNOUNCE: node-1:6379
    ports:
      - "127.0.0.1:6379:6379"
    volumes:
      - data-1:/data
  node-2:
    <<: *node
    environment:
      <<: *environment
      TRILITH_PORT: 6389
      TRILITH_ANNOUNCE: node-2:6389
    ports:
      - "127.0.0.1:6389:6389"
    volumes:
      - data-2:/data
  node-3:
    <<: *node
    environment:
      <<: *environment
      TRILITH_PORT: 6399
      TRILITH_ANNOUNCE: node-3:6399
    ports:
      - "127.0.0.1:6399:6399"
    volumes:
      - data-3:/data

secrets:
  trilith:
    file: ./secret

volumes:
  data-1:
  data-2:
  data-3:
