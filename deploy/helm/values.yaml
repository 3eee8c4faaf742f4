# docs/deploying.md says how to install, scale and restore.

# The image that you built from deploy/Dockerfile, with its tag. Required.
image: ''
imagePullSecrets: []

# At least 3. Before you lower it, run `distributed cluster remove` for the pods with the highest numbers.
replicas: 3

# The id of a node: stops all nodes, and starts a pod with that node's volume, for a restore or a recovery.
maintenance: 0

# If true, an upgrade restarts no pod: each gets the new settings when you delete it. For repairing an unready node.
manualUpdate: false

# Where the nodes listen. Default: `::`, which is every address of the pod, IPv4 and IPv6.
host: ''

# The first two are part of the members' recorded addresses, so choose them before the installation.
clusterDomain: cluster.local
port: 8080
# Probes and metrics, in plain HTTP.
httpPort: 9091
# Commands over HTTPS, such as 8079 (docs/guides/http.md). Closed by default.
restPort: null
# etcd's API with TLS, such as 2379 (docs/guides/etcd.md). Closed by default.
etcdPort: null

# Prefixes whose keys may be evicted, such as pages/, or '*' for all keys. They count when the cluster is founded.
caches: []

# The highest data version to activate, so that an upgrade can be rolled back. 0 ends the hold.
maxDataVersion: 0

# More flags of the nodes, such as --read=lease.
extraArgs: []

tls:
  # The Secret with the certificates. Default: RELEASE-tls.
  secret: ''
  # The names of the files in it.
  ca: ca.pem
  cert: node-$(DISTRIBUTED_ID).pem
  key: node-$(DISTRIBUTED_ID).key

# The volume of each node: four times the data, plus 128 MiB. Kubernetes does not let these change later.
storage:
  size: 4Gi
  className: ''

# 1Gi of memory holds 393 MiB of data. From 8Gi on it holds half its size, up to 32 GiB, once the memory limit is raised
# (docs/reference/configuration.md). A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

backup:
  enabled: true
  schedule: '0 3 * * *'
  # How many files to keep.
  keep: 14
  # The Secret whose key `token` is the token of a user that was added with --backup. Default: RELEASE-backup.
  secret: ''
  storage:
    size: 8Gi
    className: ''

# A continuous backup, from which any moment can be restored. It logs in with the Secret of `backup`.
archive:
  # As s3://BUCKET/PREFIX. Default: no continuous backup.
  location: ''
  # How far back it must reach, such as 12h or 90d. Empty: nothing is deleted.
  keep: 7d
  # The public key of age to which it is encrypted, or a list of them.
  recipients: []
  # The Secret with the variables for S3, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  secret: ''
  # A ServiceAccount that has a role for the bucket, instead of keys.
  serviceAccountName: ''

podAnnotations: {}
nodeSelector: {}
tolerations: []
# Default: the nodes prefer different machines.
affinity: {}
