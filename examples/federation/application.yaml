# Nine replicas, divided equally among the members with the label region=eu. The policy also takes the ConfigMap that the
# pods name, and the Service that selects them.
apiVersion: federation.sampan/v1
kind: PropagationPolicy
metadata:
  name: greeter
spec:
  resourceSelectors:
    - {apiVersion: apps/v1, kind: Deployment, name: greeter}
  placement:
    clusterAffinity:
      labelSelector:
        matchLabels: {region: eu}
    replicaScheduling:
      replicaSchedulingType: Divided
      weightPreference:
        staticWeightList:
          - {targetCluster: {clusterNames: [east]}, weight: 1}
          - {targetCluster: {clusterNames: [west]}, weight: 1}
          - {targetCluster: {clusterNames: [north]}, weight: 1}
  # Short times, to see it happen. Both are 60 by default. The toleration is at least 12 s, unless `join` has a shorter --period.
  failover: {tolerationSeconds: 3, returnSeconds: 2}
  overrideRules:
    - targetCluster: {clusterNames: [north]}
      resourceSelectors:
        - {apiVersion: v1, kind: ConfigMap, name: greeter}
      overriders:
        plaintext:
          - {operator: replace, path: /data/GREETING, value: hei}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: greeter
  # The hub starts no pods for it.
  labels: {federation.sampan.dev/template: "true"}
spec:
  replicas: 9
  selector:
    matchLabels: {app: greeter}
  template:
    metadata:
      labels: {app: greeter}
    spec:
      containers:
        - name: greeter
          image: demo/hello:1
          imagePullPolicy: Never
          ports:
            - containerPort: 8080
          envFrom:
            - configMapRef: {name: greeter}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: greeter
data:
  GREETING: hello
---
apiVersion: v1
kind: Service
metadata:
  name: greeter
spec:
  selector: {app: greeter}
  ports:
    - {port: 80, targetPort: 8080}
