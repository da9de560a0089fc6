# Patroni keeps its state in four Endpoints objects, and in the annotations of its pods.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: postgres
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: postgres
rules:
  # These verbs cannot be limited to names.
  - apiGroups: [""]
    resources: [endpoints]
    verbs: [list, watch, create]
  - apiGroups: [""]
    resources: [endpoints]
    resourceNames: [postgres, postgres-config, postgres-sync, postgres-failover]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [postgres-0, postgres-1, postgres-2]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: postgres
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: postgres}
subjects: [{kind: ServiceAccount, name: postgres}]
---
# Only the members reach Patroni. Pods of this namespace reach PostgreSQL if they have the label `postgres-client`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: postgres
spec:
  podSelector:
    matchLabels: {app: postgres}
  ingress:
    - from: [{podSelector: {matchLabels: {app: postgres}}}]
      ports: [{port: 5432}, {port: 8008}]
    - from: [{podSelector: {matchLabels: {postgres-client: "true"}}}]
      ports: [{port: 5432}]
