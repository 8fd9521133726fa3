# A whole system on one machine, to try clicktally or to develop against it. See docs/operating/packages.md.
# The passwords of its services are public, so every published port is on loopback.
name: clicktally

x-s3-keys: &s3-keys
  AWS_ACCESS_KEY_ID: clicktally
  AWS_SECRET_ACCESS_KEY: clicktally-secret

x-node-environment: &node-environment
  <<: *s3-keys
  AWS_ENDPOINT: http://s3:8333
  AWS_ALLOW_HTTP: "true"
  AWS_REGION: us-east-1

x-health: &health
  interval: 10s
  timeout: 20s
  start_period: 2m

x-program: &program
  image: ${CLICKTALLY_IMAGE:-clicktally:local}
  # The default is the image that `make image` builds. An image of that name in a public registry is not ours.
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *program
  command: [node, --config, /etc/clicktally/node.toml]
  restart: unless-stopped
  stop_grace_period: 2m
  configs:
    - {source: node, target: /etc/clicktally/node.toml}
  depends_on:
    keys: {condition: service_completed_successfully}
    kafka: {condition: service_healthy}
    postgres: {condition: service_healthy}
    s3: {condition: service_healthy}
  healthcheck:
    <<: *health
    test: [CMD, clicktally, cluster, status, --token-file, /etc/clicktally/keys/operator.key]

services:
  # Makes the operator's key at the first start, and again after it is revoked.
  keys:
    <<: *program
    command: [access, create, operator, --role, operator, --key-file, operator.key]
    volumes: ["keys:/var/lib/clicktally"]

  node1:
    <<: *node
    environment:
      <<: *node-environment
      CLICKTALLY_NODE__ID: "1"
      CLICKTALLY_NODE__HTTP_ADVERTISE: node1:8080
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["node1:/var/lib/clicktally", "keys:/etc/clicktally/keys:ro"]

  node2:
    <<: *node
    environment:
      <<: *node-environment
      CLICKTALLY_NODE__ID: "2"
      CLICKTALLY_NODE__HTTP_ADVERTISE: node2:8080
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["node2:/var/lib/clicktally", "keys:/etc/clicktally/keys:ro"]

  node3:
    <<: *node
    environment:
      <<: *node-environment
      CLICKTALLY_NODE__ID: "3"
      CLICKTALLY_NODE__HTTP_ADVERTISE: node3:8080
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["node3:/var/lib/clicktally", "keys:/etc/clicktally/keys:ro"]

  kafka:
    image: apache/kafka:4.3.2
    restart: unless-stopped
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes: ["kafka:/var/lib/kafka/data"]
    healthcheck:
      <<: *health
      test: [CMD, /opt/kafka/bin/kafka-cluster.sh, cluster-id, --bootstrap-server, "localhost:9092"]

  postgres:
    image: postgres:17
    restart: unless-stopped
    command: [postgres, -c, max_connections=200]
    environment:
      POSTGRES_USER: clicktally
      POSTGRES_PASSWORD: clicktally
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      <<: *health
      # Over TCP, because the server that initialises the database listens on a socket only.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, clicktally]

  # SeaweedFS creates the bucket at the first upload.
  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command:
      - server
      - -s3
      - -ip=s3
      - -ip.bind=0.0.0.0
      - -s3.port.iceberg=0
      - -master.telemetry=false
      - -master.volumePreallocate=false
      - -master.volumeSizeLimitMB=256
    environment: *s3-keys
    volumes: ["s3:/data"]
    healthcheck:
      <<: *health
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8333/healthz"]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    # The key and the volume belong to different users.
    user: root
    cap_drop: [ALL]
    cap_add: [DAC_OVERRIDE]
    security_opt: ["no-new-privileges:true"]
    depends_on:
      keys: {condition: service_completed_successfully}
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --web.user-assets=/etc/prometheus/docs
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - ../../docs:/etc/prometheus/docs:ro
      - keys:/etc/clicktally/keys:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.2.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana-datasources.yml:/etc/grafana/provisioning/datasources/clicktally.yml:ro
      - ./grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/clicktally.yml:ro
      - ../monitoring/dashboards:/etc/grafana/dashboards:ro

configs:
  node: {file: ./node.toml}

volumes:
  keys:
  node1:
  node2:
  node3:
  kafka:
  postgres:
  s3:
  prometheus:
