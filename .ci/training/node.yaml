# A node without an agent. `@` stands for a number.
apiVersion: v1
kind: Node
metadata:
  name: simulated-@
  labels: {pool: simulated, kubernetes.io/hostname: simulated-@}
spec:
  taints: [{key: simulated, effect: NoSchedule}]
