# Built by docker/build, and pushed to your registry.
image: wallaby:latest
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Pods without GPUs.
nodes: 3
resources:
  requests: { cpu: "2", memory: 4Gi }
  limits: { cpu: "2", memory: 4Gi }
nodeSelector: {}
tolerations: []
affinity: {}

# Pods with GPUs, in a StatefulSet of their own.
gpu:
  nodes: 0
  image: wallaby:cuda
  # An interpreter in an image of yours that has a CUDA build of your framework. Default: `python`, unless
  # the image is wallaby:cuda, which has none.
  python: ""
  # The device of built-in models. Default: cuda, or auto with Python.
  device: ""
  resources:
    requests: { cpu: "4", memory: 16Gi }
    limits: { memory: 16Gi, nvidia.com/gpu: 1 }
  nodeSelector: {}
  tolerations:
    - { key: nvidia.com/gpu, operator: Exists, effect: NoSchedule }
  affinity: {}

# The nodes that replicate the journal, and the copies of each partition.
voters: 3
replicas: 2

# An interpreter in the image, such as /usr/bin/python3, allows user code. The nodes then run as root,
# so that each submitter's code can run under an account of its own.
python: ""
# The size of /dev/shm for user code, such as a DataLoader's workers. Its use counts against the memory limit.
shmSize: 2Gi

# Appended to the pods' advertised names, such as cluster.local. Without it, the pods' DNS search path applies.
clusterDomain: ""

# More flags of `wallaby node`, and more variables.
extraArgs: []
env: []

# For all pods. Shards on a volume also need extraArgs: [--data-roots=PATH].
serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
extraVolumes: []
extraVolumeMounts: []

# Each pod's volume.
storage:
  size: 20Gi
  className: ""

# A Secret of yours with the key `cluster_secret`. Default: the chart generates one and keeps it.
existingSecret: ""

dashboard:
  enabled: true
  type: ClusterIP

# A node hands over for up to 8 s, and user code gets budget.grace_period, by default 10 s.
# With model.resumes = "latest", add the time to store and send a checkpoint.
terminationGracePeriodSeconds: 30
