# docs/operations/kubernetes.md explains the chart. values.schema.json has the allowed values.

image:
  # Required: the image of packaging/Dockerfile, in a registry that the nodes can reach.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The DNS domain of the Kubernetes cluster. It cannot change after the installation.
clusterDomain: cluster.local
# The number of replicas of each block.
replication: 3
# The label of a node whose value is the rack of its datanodes. Empty: all are in one rack.
rackLabel: topology.kubernetes.io/zone
# Whether two namenodes, or two datanodes, may share a node. Allow it only for trials: one failure then takes several replicas.
allowSharedNodes: false
# The longest time for which a pod that is being deleted waits until `ashlar admin ok-to-stop` succeeds.
stopWaitSeconds: 1800
# An existing Secret with tls.crt and tls.key for HTTPS, and ca.crt for Prometheus. By default the chart creates one.
tlsSecret: ""

# For all pods except csi-node and csi-mount. Set a key to null to leave it to the platform.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 900
  runAsGroup: 900
  fsGroup: 900
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Each kind of pod takes the same values: namenode, datanode, s3, hdfs, setup, csi.controller, csi.node and csi.mount.
#   resources                                              of the main container
#   nodeSelector, tolerations, affinity, priorityClassName
#   podAnnotations, podLabels
#   podSecurityContext, securityContext                    each key replaces that of the default

# Init containers, the stop guards of datanodes, and the sidecars of the CSI driver.
helpers:
  resources: {requests: {cpu: 10m, memory: 32Mi}}

# The jobs that create the keys.
setup:
  resources: {requests: {cpu: 10m, memory: 32Mi}}

namenode:
  # 1, 3 or 5. It cannot change after the installation.
  replicas: 3
  storage: {size: 10Gi, className: ""}
  # Keys of the section [namenode] of the configuration, such as {trash_expiry: 7d}. The other roles have the same.
  settings: {}
  resources: {requests: {cpu: 250m, memory: 1Gi}}
  nodeSelector: {}
  tolerations: []

datanode:
  replicas: 3
  storage: {size: 100Gi, className: ""}
  settings: {}
  resources: {requests: {cpu: 250m, memory: 512Mi}}
  nodeSelector: {}
  tolerations: []

s3:
  # 0 disables the gateway.
  replicas: 2
  # Networks whose clients use HTTP. If there are none, the gateway serves HTTPS.
  plainFrom: []
  settings: {}
  resources: {requests: {cpu: 100m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

hdfs:
  replicas: 0
  # Rules such as {from: [10.0.0.0/8], users: [spark]} for names that are accepted without proof.
  simple: []
  # Whether swebhdfs:// accepts the tokens of the providers in signOn, and issues delegation tokens for them.
  signOn: false
  settings: {}
  resources: {requests: {cpu: 100m, memory: 256Mi}}
  nodeSelector: {}
  tolerations: []

# Single sign-on. The lifetime of logins is namenode.settings.login_lifetime.
signOn:
  # Each has the keys of a table [[namenode.oidc]] of the configuration, and `ca` with the issuer's authorities in PEM instead of ca_file:
  #   - {name: corp, issuer: "https://sso.example.com/realms/corp", client_id: ashlar, create_users: true}
  # Instead of client_secret_file, `clientSecret` names an existing Secret with the key `secret`.
  providers: []
  # An existing Secret whose key `url` is a proxy with credentials. It applies to the providers that have `proxy: env`.
  proxySecret: ""
  # Adds the provider `kubernetes`, for the tokens of this cluster's service accounts.
  kubernetes:
    enabled: false
    # Give each Ashlar cluster its own audience, so that none can use a token at another.
    audience: ashlar
  directory:
    # Keys of the section [namenode.directory], without ca_file and bind_password_file.
    settings: {}
    # The authorities of the servers' certificates, in PEM.
    ca: ""
    # An existing Secret with the key `password`.
    passwordSecret: ""
  # Subjects that sign in as a user. With `uid`, and optionally `gid` and `groups`, a missing user is added. Removing an entry revokes nothing.
  #   - {user: etl, uid: 2000, provider: kubernetes, subject: "system:serviceaccount:jobs:spark"}
  trust: []

# Policies, users, keys and buckets, which `ashlar admin apply` creates at each installation and upgrade.
apply:
  # The text of the file.
  file: ""
  # The texts of the policies and rules that it names, by file name.
  documents: {}
  # An existing Secret. Its keys are the files of /secrets, for `secret_file`.
  secret: ""

# The master key for encryption at rest.
encryption:
  # An existing Secret with the master key, or with the token of Vault. Only namenodes get its keys, as the files of /encryption.
  secret: ""
  # Keys of the section [namenode.encryption], such as {master_key_file: /encryption/master.key}.
  settings: {}
  # If the settings name the file /vault/token, it has a token of the namenodes' service account with this audience.
  vaultAudience: vault

metrics:
  # Networks that may read metrics without a key.
  from: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16]
  # Needs the Prometheus Operator.
  serviceMonitor: {enabled: false, labels: {}}

csi:
  enabled: false
  driverName: csi.ashlar
  storageClassName: ashlar
  # The directory of the cluster that holds the volumes.
  root: /kubernetes
  kubeletDirectory: /var/lib/kubelet
  # Needs the VolumeSnapshot resources and their controller.
  snapshots: false
  # Further options of `ashlar mount -o`, such as durability=fsync.
  mountOptions: []
  # The controller and the mounts sign in with service account tokens instead of keys. Needs signOn.kubernetes.enabled.
  signOn:
    enabled: false
    # The user of the cluster that has uid 0. It is added if it is missing.
    user: root
  # For csi.node and csi.mount.
  nodeSelector: {}
  tolerations: [{operator: Exists}]
  controller:
    resources: {requests: {cpu: 10m, memory: 32Mi}}
  node:
    resources: {requests: {cpu: 10m, memory: 32Mi}}
  mount:
    # An upgrade keeps the image of the mounts. Raise this number to give new mount pods the present one.
    revision: 0
    # Set no limit on memory: the end of a mount breaks the open files in its volumes.
    resources: {requests: {cpu: 100m, memory: 256Mi}}
  images:
    provisioner: registry.k8s.io/sig-storage/csi-provisioner:v5.2.0
    resizer: registry.k8s.io/sig-storage/csi-resizer:v1.13.2
    snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.2.0
    registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.13.0
