# docs/gateways/kubernetes.md says how to install the chart. With these values, it makes the objects
# of deploy/kubernetes, but for the namespace.
image:
  repository: "" # where you have put the image; required
  tag: "" # the tag that scripts/image prints; the package's copy of this file has it
  pullSecrets: [] # names of Secrets

# The masters, as HOST or HOST:PORT. Without them, the mounts use the addresses in the Secrets.
masters: []

# The names of the Secrets that hold the directories of 'lcfs key create'. The chart makes no
# Secret, because Helm would keep a copy of the keys with each revision.
secrets:
  nodes: lcfs-nodes
  controller: lcfs-controller

# The directory in the lcfs volume that has the claims. After a change, the driver finds none of them.
directory: kubernetes

# The directories of the lcfs volume, such as /datasets, in which a PersistentVolume may name an
# existing directory. allowRead takes only read-only volumes.
allow: []
allowRead: []

# When a claim's files go to a pod's fsGroup: OnRootMismatch, Always or Never.
fsGroupChangePolicy: OnRootMismatch

kubeletDir: /var/lib/kubelet

mount:
  enabled: true # false if the nodes mount by themselves; drain all nodes before you change it
  memory: 1Gi # in Mi or Gi; sizes the caches, and is the pod's request
  cacheSize: "" # of the disk cache, such as 50G; 0 turns it off

storageClass:
  create: true
  name: lcfs
  default: false
  # Kubernetes lets no upgrade change these two.
  reclaimPolicy: Delete
  parameters: {} # replicas, files, snapshots, fsGroupChangePolicy

snapshotClass:
  create: false # needs the resource definitions of external-snapshotter

sidecars:
  provisioner: registry.k8s.io/sig-storage/csi-provisioner:v6.4.1
  resizer: registry.k8s.io/sig-storage/csi-resizer:v2.3.1
  snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.7.1
  registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.18.0
