# Three nodes survive the loss of one, five of two. Before you lower the number, take the nodes with the highest
# ordinals out with `omsnode leave`.
replicas: 3

# No image is published: build deploy/Dockerfile and push it to where your cluster pulls from.
image:
  repository: omsnode
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# One volume for each node: metadata and change logs.
storage:
  size: 20Gi
  # Empty: the cluster's default class.
  className: ""

# The text of omsnode.toml; see deploy/examples/omsnode.toml. The chart sets data_dir, listen, advertise and require_login.
config: ""

resources: {}
nodeSelector: {}
tolerations: []
# Empty: the pods prefer different machines.
affinity: {}
