# Two hosts that share a Redis server and their handlers. Their configuration is compose.toml.
# docs/operating/containers.md shows how to make the secrets, start the hosts from a clone, and deploy a handler.
name: guesthand

x-host: &host
  build:
    context: ..
    dockerfile: .packaging/Dockerfile
  environment:
    GUESTHAND_TOKEN: ${GUESTHAND_TOKEN:?set it to the API token of the hosts, such as the output of openssl rand -hex 32}
    STORE_KEY: ${STORE_KEY:?set it to the encryption key of the store, such as the output of openssl rand -hex 32}
    REDIS_PASSWORD: ${REDIS_PASSWORD:?set it to a password for Redis, such as the output of openssl rand -hex 32}
  depends_on:
    redis: { condition: service_healthy }
  # The image has no shell and no curl. This command fails unless the host and its broker answer.
  healthcheck:
    test: ["CMD", "/guesthand", "queues", "--host", "http://127.0.0.1:7070"]
    interval: 10s
    timeout: 10s
    start_period: 30s
  restart: unless-stopped
  # drain (25s), then up to 30 s of settling and 30 s of closing.
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  host-a:
    <<: *host
    ports: ["127.0.0.1:7070:7070"]
    volumes: ["host-a:/data", "./compose.toml:/etc/guesthand/config.toml:ro"]

  host-b:
    <<: *host
    ports: ["127.0.0.1:7071:7070"]
    volumes: ["host-b:/data", "./compose.toml:/etc/guesthand/config.toml:ro"]

  # Redis publishes no port, so only the hosts reach it.
  redis:
    image: redis:8
    command:
      - redis-server
      - --appendonly
      - "yes"
      - --maxmemory-policy
      - noeviction
      - --requirepass
      - ${REDIS_PASSWORD:?set it to a password for Redis, such as the output of openssl rand -hex 32}
    environment:
      REDISCLI_AUTH: ${REDIS_PASSWORD:?set it to a password for Redis, such as the output of openssl rand -hex 32}
    # With -e, the check also fails while Redis is loading its data.
    healthcheck:
      test: ["CMD", "redis-cli", "-e", "ping"]
      interval: 5s
      timeout: 5s
      start_period: 60s
    restart: unless-stopped
    volumes: ["redis:/data"]

volumes:
  host-a:
  host-b:
  redis:
