# Three servers and the web interface on one machine. See docs/run/kubernetes.md.
name: distinv

x-common: &common
  build:
    context: ../..
    dockerfile: examples/deploy/Containerfile
  environment: &environment
    DISTINV_CLUSTER: shop
    DISTINV_KEY: /run/secrets/key
    TZ: UTC  # Set your shop's time zone, such as Europe/Berlin.
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-server: &server
  <<: *common
  secrets: [{source: cluster-key, target: key}]
  networks:
    default:
      aliases: [servers]
  healthcheck:  # Add no depends_on between servers, because they become ready only together.
    test: [CMD, python, -c, "import urllib.request as r; r.urlopen('http://127.0.0.1:9747/readyz')"]
    interval: 10s

services:
  # Only server-1 takes daily backups, because all three servers share one disk.
  server-1:
    <<: *server
    command: serve --data /data/server-1 --discovery dns:servers --metrics 0.0.0.0:9747 --backups /data/backups
    hostname: server-1  # The detection of a rolled-back disk needs a fixed name.
    volumes: ["data-1:/data"]
  server-2:
    <<: *server
    command: serve --data /data/server-2 --discovery dns:servers --metrics 0.0.0.0:9747 --no-backups
    volumes: ["data-2:/data"]
  server-3:
    <<: *server
    command: serve --data /data/server-3 --discovery dns:servers --metrics 0.0.0.0:9747 --no-backups
    volumes: ["data-3:/data"]
  web:
    <<: *common
    # The port is published only on loopback. For other devices, put an HTTPS proxy in front.
    command: web --bind 0.0.0.0:8080 --plain-http --discovery dns:servers
    secrets: [{source: web-key, target: key}]
    ports: ["127.0.0.1:8080:8080"]
    environment:
      <<: *environment
      XDG_CONFIG_HOME: /data  # The page saves the layouts of uploaded files here.
    volumes: ["layouts:/data"]

volumes:
  data-1:
  data-2:
  data-3:
  layouts:

secrets:
  cluster-key: {file: shop.key}
  web-key: {file: web.key}
