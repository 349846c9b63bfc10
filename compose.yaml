# TimCluster with PostgreSQL on one machine: docs/how-to/local.md#containers
#
#   docker compose up --build       # then open the link that it prints
services:
  tim:
    image: localhost/timcluster/tim
    pull_policy: never
    build:
      context: .
      dockerfile: operator/cli/Containerfile
      args:
        PROFILE: ${TIM_PROFILE:-local} # `local` builds quickly, and `dist` is optimised.
    command: [up, /etc/timcluster/chat.yaml, --listen=0.0.0.0, --admin-listen=0.0.0.0]
    # Only this machine can connect, because there is no TLS.
    ports:
      - 127.0.0.1:${TIM_CLIENT_PORT:-5080}:5080
      - 127.0.0.1:${TIM_CONSOLE_PORT:-5082}:5082
    volumes:
      - ./examples/compose:/etc/timcluster:ro,z
      - tim:/var/lib/timcluster # Holds the storage key, without which the database is unreadable.
      - postgresql-socket:/run/postgresql
    depends_on:
      postgresql: {condition: service_healthy}
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    restart: unless-stopped
    stop_grace_period: 1m

  # It listens only on its own loopback, so it needs no password: only a container that mounts its socket can connect.
  postgresql:
    image: docker.io/library/postgres:17-alpine
    networks: [isolated] # podman-compose 1.0.3 fails with `network_mode: none`.
    command: [postgres, -c, listen_addresses=127.0.0.1]
    environment:
      POSTGRES_USER: tim
      POSTGRES_HOST_AUTH_METHOD: trust
      PGDATA: /var/lib/postgresql/data/pgdata
    volumes:
      - postgresql:/var/lib/postgresql/data
      - postgresql-socket:/var/run/postgresql
    healthcheck:
      # Uses TCP to skip the temporary server of the first start, which listens only on the socket.
      test: pg_isready --host 127.0.0.1 --username tim
      interval: 3s
      retries: 40
    restart: unless-stopped

networks:
  default:
  isolated: {internal: true}

volumes:
  tim:
  postgresql:
  postgresql-socket:
