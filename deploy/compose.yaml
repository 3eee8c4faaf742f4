# Three nodes with TLS on one machine, and a proxy that gives them one address.
# docs/deploying.md says how to make the certificates and the first user.
name: distributed

x-node: &node
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  # A node takes at most 15 s to stop.
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  mem_limit: 1g
  healthcheck:
    test: [CMD, node, -e, "fetch('http://127.0.0.1:9091/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"]
    interval: 10s
    start_period: 60s

services:
  node-1:
    <<: *node
    command:
      - --id=1
      - --advertise=node-1:8080
      - --peers=1=node-1:8080,2=node-2:8080,3=node-3:8080
      - --tls-ca=/run/secrets/ca.pem
      - --tls-cert=/run/secrets/node-1.pem
      - --tls-key=/run/secrets/node-1.key
      - --http-port=9091
      - --stay-removed
    ports: ['127.0.0.1:8080:8080']
    secrets: [ca.pem, node-1.pem, node-1.key]
    volumes: ['node-1:/var/lib/distributed']
  node-2:
    <<: *node
    command:
      - --id=2
      - --advertise=node-2:8080
      - --peers=1=node-1:8080,2=node-2:8080,3=node-3:8080
      - --tls-ca=/run/secrets/ca.pem
      - --tls-cert=/run/secrets/node-2.pem
      - --tls-key=/run/secrets/node-2.key
      - --http-port=9091
      - --stay-removed
    ports: ['127.0.0.1:8081:8080']
    secrets: [ca.pem, node-2.pem, node-2.key]
    volumes: ['node-2:/var/lib/distributed']
  node-3:
    <<: *node
    command:
      - --id=3
      - --advertise=node-3:8080
      - --peers=1=node-1:8080,2=node-2:8080,3=node-3:8080
      - --tls-ca=/run/secrets/ca.pem
      - --tls-cert=/run/secrets/node-3.pem
      - --tls-key=/run/secrets/node-3.key
      - --http-port=9091
      - --stay-removed
    ports: ['127.0.0.1:8082:8080']
    secrets: [ca.pem, node-3.pem, node-3.key]
    volumes: ['node-3:/var/lib/distributed']
  proxy:
    image: haproxy:3.2
    restart: unless-stopped
    # The image's own signal would wait for all clients to leave.
    stop_signal: SIGTERM
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    depends_on: [node-1, node-2, node-3]
    # Every address of its container, for the other containers and the published port.
    environment: { DISTRIBUTED_PROXY_HOST: 0.0.0.0 }
    ports: ['127.0.0.1:6379:6379']
    volumes: ['./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro']

volumes:
  node-1:
  node-2:
  node-3:

secrets:
  ca.pem: { file: ../certs/ca.pem }
  node-1.pem: { file: ../certs/node-1.pem }
  node-1.key: { file: ../certs/node-1.key }
  node-2.pem: { file: ../certs/node-2.pem }
  node-2.key: { file: ../certs/node-2.key }
  node-3.pem: { file: ../certs/node-3.pem }
  node-3.key: { file: ../certs/node-3.key }
