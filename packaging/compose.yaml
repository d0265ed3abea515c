# One node: TRILITH_REQUIREPASS=secret docker compose -f packaging/compose.yaml up
services:
  trilith:
    build:
      context: ..
      dockerfile: packaging/Dockerfile
    environment:
      TRILITH_REQUIREPASS: ${TRILITH_REQUIREPASS:?choose a password}
      TRILITH_MEMORY: 512mb
      # Matters once this node is one of a cluster, with TRILITH_JOIN and TRILITH_ANNOUNCE.
      TRILITH_REPLACE: "yes"
      # The host that is announced to cluster clients. Remove this line if they run in containers.
      TRILITH_CLIENT_HOST: 127.0.0.1
    ports:
      - "127.0.0.1:6379:6379"
      - "127.0.0.1:6380:6380"
    volumes:
      - data:/data
    # Shutdown flushes the memtables.
    stop_grace_period: 60s
    restart: unless-stopped

volumes:
  data:
