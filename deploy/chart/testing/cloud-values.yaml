# A cluster with every login and certificate. It is rendered and checked, and never started.
image: {repository: registry.example.com/clicktally, tag: "1"}
groups: 4
kafka:
  brokers: kafka1.example.com:9096,kafka2.example.com:9096
  user: clicktally
  passwordSecret: clicktally-kafka
  caSecret: clicktally-kafka-ca
postgres: {host: db.example.com, passwordSecret: clicktally-postgres, caSecret: clicktally-postgres-ca}
archive: {location: s3://example-clicks/production, region: eu-west-1, endpoint: "https://s3.example.com", keysSecret: s3}
tls: {publicSecret: clicktally-public-tls, operatorsCaSecret: clicktally-operators-ca}
serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/clicktally"}}
backup: {location: s3://example-backups/production}
storageClass: gp3
capture: {service: {type: LoadBalancer, sourceRanges: [0.0.0.0/0]}, podAnnotations: {team: ads}, nodeSelector: {pool: edge}}
networkPolicy: {serviceCidrs: [10.0.0.0/16]}
config:
  cluster: {state_bytes_max: 4294967296}
  sources: [{name: anonymous}]
  capture: {allowed_origins: ["https://shop.example.com"]}
  invoices: {seller_name: 'Müller & "Söhne"'}
