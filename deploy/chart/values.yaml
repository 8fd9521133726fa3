# docs/operating/kubernetes.md says how to install and run the chart. A key that ends in "Secret" names an existing Secret.

image:
  # Required. `make image` builds the image; push it to your registry.
  repository: ""
  tag: ""
  digest: ""
  pullSecrets: []

# Raft groups. Fixed at the first start.
groups: 1

# Sets the lifetimes of `config init`, which delete old data for good: see docs/reference/lifetimes.md.
# Turn it on for a new installation. `config` overrides single keys.
lifetimes: false

kafka:
  # Required: HOST:PORT, separated by commas.
  brokers: ""
  # false needs config.node.insecure.
  tls: true
  user: ""
  saslMechanism: scram-sha-512
  # For oauthbearer. user and the password are the client's id and secret. An extension is NAME=VALUE.
  oauthTokenUrl: ""
  oauthScope: ""
  oauthExtensions: []
  # Key: password.
  passwordSecret: ""
  # Key: ca.crt. Empty: the public roots.
  caSecret: ""
  replication: 3
  topicPrefix: ""

postgres:
  # Required.
  host: ""
  port: 5432
  database: clicktally
  user: clicktally
  # disable needs config.node.insecure.
  sslMode: verify-full
  # Key: password.
  passwordSecret: ""
  # Key: ca.crt. Empty: the public roots.
  caSecret: ""

archive:
  # Required: s3://BUCKET/PREFIX, or a folder in a shared volume of extraVolumes.
  location: ""
  region: ""
  endpoint: ""
  # Keys: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty: the role of the service account.
  keysSecret: ""

tls:
  # Keys: tls.crt, tls.key and ca.crt.
  nodeSecret: clicktally-node-tls
  # Keys: tls.crt and tls.key, for the names that clients call. Empty: the public port uses nodeSecret.
  publicSecret: ""
  # Key: ca.crt, which signs operators' client certificates. It turns on the admin port.
  operatorsCaSecret: ""
  # The oldest TLS of the public port. The health checks of Route 53 need "1.2".
  versionMin: "1.3"

# Key: access.toml.
accessSecret: clicktally-access

serviceAccount:
  # Empty: the name of the release.
  name: ""
  annotations: {}

# Empty: the cluster's default. Fixed at the installation, like the two sizes below.
storageClass: ""
clusterDomain: cluster.local

# The pods that count, serve, archive and score. The first three found the cluster.
nodes:
  replicas: 3
  # An upgrade changes only pods from this ordinal on.
  partition: 0
  storage: 50Gi
  resources:
    requests: {cpu: "2", memory: 9Gi}
    limits: {memory: 9Gi}
  spread:
    kubernetes.io/hostname: DoNotSchedule
    topology.kubernetes.io/zone: DoNotSchedule
  # sourceRanges: the CIDRs that the load balancer and the network policy admit.
  service: {type: ClusterIP, annotations: {}, sourceRanges: []}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# The pods that take clicks. Without them, the nodes above take the clicks.
capture:
  enabled: true
  minReplicas: 2
  maxReplicas: 10
  # The autoscaler's target, in percent of the requested CPU.
  cpuPercent: 60
  partition: 0
  # false: the pods need about 2 GiB at any size, but their Service refuses the routes of the catalogue, invoices and
  # operators. Lower only the request: a pod that starts during an upgrade may hold replicas until its next restart.
  holdsReplicas: true
  # To take impressions, the pods need a role or keys that may read archive-id, and read and write impressions/, below
  # archive.location. The Secret has the keys of archive.keysSecret. With neither, they refuse batches of impressions,
  # and are marked as unhealthy once a pixel is counted, because its counts are only in memory.
  serviceAccountAnnotations: {}
  archiveKeysSecret: ""
  storage: 20Gi
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  spread:
    kubernetes.io/hostname: ScheduleAnyway
    topology.kubernetes.io/zone: ScheduleAnyway
  # sourceRanges: the CIDRs that the load balancer and the network policy admit.
  service: {type: ClusterIP, annotations: {}, sourceRanges: []}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# Pods that run the tasks of the nightly run, and exist only around it. At other times a node or a command does the work.
# The certificate of tls.nodeSecret must also have the name *.RELEASE-executors.NAMESPACE.svc.CLUSTER_DOMAIN.
# They get the nodes' config, archive.keysSecret, extraEnv and extraVolumes, which must be mountable on their machines too.
executors:
  # 0: a node does all the work.
  count: 0
  # The tasks that each runs at once. For each task it requests a core, and twice config.billing.memory_mib.
  shardsAtOnce: 4
  # When they start, in the time zone of the nightly run. Leave time for their machines to start.
  # Avoid the hour that the change to summer time leaves out, because Kubernetes skips such a start.
  # Empty: 20 minutes before the chart's nightly run. In a zone with summer time they start an hour earlier in winter,
  # and exist an hour longer. Required with config.nightly.schedule.
  schedule: ""
  # How long they exist. A node finishes a run that takes longer.
  hours: 3
  # For the account NAME-executor: a cloud role that reads the archive, and writes and deletes in work/, touches/, attribution/ and people/.
  # It also writes in reports/, and the nightly verdicts in verdicts/log=2147483646/.
  serviceAccountAnnotations: {}
  nodeSelector: {}
  tolerations: []

# docs/operating/mirror.md explains these two.
region:
  # Empty: the only region.
  name: ""
  # 0 in the primary. Each secondary has its own, from 1 to 7.
  number: 0
  # In a secondary: the name of the primary, and the URL of its nodes.
  primary: ""
  primaryUrl: ""
  # Key: token, a key of the primary with the role region.
  primaryKeySecret: ""
  # Key: ca.crt. Empty: the public roots.
  primaryCaSecret: ""
  # In the primary: the Kafka of each secondary, as NAME: {the keys of kafka, without replication and topicPrefix}.
  secondaries: {}

# The primary runs one MirrorMaker 2 for each secondary.
mirror:
  enabled: true
  image: docker.io/apache/kafka:4.3.2
  # Its login to the primary's Kafka. Empty: that of the nodes.
  user: ""
  passwordSecret: ""
  # More lines of mirror.properties. They override the others.
  properties: ""
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}

stop:
  # How long a pod still answers after it has left its Services.
  # Behind a load balancer, outlast its health checks: 40 for an NLB.
  delaySeconds: 10
  # How long it waits for Kafka to take the clicks of its spool.
  spoolSeconds: 300

networkPolicy:
  enabled: true
  # Lists of NetworkPolicyPeer. The default is every pod of this namespace.
  # The public port of the nodes: reports, budget checks and the dashboard.
  clients: [{podSelector: {}}]
  # The public port of the pods that take clicks.
  senders: [{podSelector: {}}]
  # The admin port, or without one the public port, of every pod: operators and Prometheus.
  operators: [{podSelector: {}}]
  # Where Kafka and PostgreSQL are. Empty: their ports at any address.
  serviceCidrs: []
  # More NetworkPolicyEgressRule, for example for an S3 endpoint on a port other than 443.
  extraEgress: []

# Any key of docs/configuration.md, as SECTION: {KEY: VALUE}. It overrides the chart's own setting.
# If the archive's bucket is versioned or replicated, set privacy.old_versions_days: erasure receipts count it.
# sources may only be [{name: anonymous}], which opens capture to the pages of capture.allowed_origins without a key.
config: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A Job that runs one operator's subcommand inside the cluster. Render it alone; do not set args at an installation.
command:
  args: []
  # Keys: token, and with an admin port client.pem.
  secret: clicktally-operator
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 8Gi}

# A CronJob for `clicktally backup`, with the Secret and the resources of command.
backup:
  # s3://BUCKET/PREFIX, or a folder of extraVolumes. Empty: no backups.
  location: ""
  # In UTC.
  schedule: "0 5 * * *"
  extraArgs: []
