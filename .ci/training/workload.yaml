# An application for the nodes without agents. `@` stands for a number.
apiVersion: apps/v1
kind: Deployment
metadata: {name: app-@}
spec:
  replicas: 30
  strategy: {rollingUpdate: {maxUnavailable: 100%}}
  selector:
    matchLabels: {app: app-@}
  template:
    metadata:
      labels: {app: app-@, tier: web}
    spec:
      nodeSelector: {pool: simulated}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 0
      containers:
        - name: main
          image: registry.example/shop/app:1.@
          ports: [{name: http, containerPort: 8080}]
          env: [{name: MODE, value: production}]
          readinessProbe:
            httpGet: {path: /ready, port: http}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
---
apiVersion: v1
kind: Service
metadata: {name: app-@}
spec:
  selector: {app: app-@}
  ports: [{port: 80, targetPort: http}]
