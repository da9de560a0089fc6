# A Wasm component as a client. The image is that of rust/ or of python/.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: visits
spec:
  replicas: 2
  selector:
    matchLabels: {app: visits}
  template:
    metadata:
      labels: {app: visits, postgres-client: "true"}
      annotations:
        wasm.sampan.dev/allowed-hosts: tcp://postgres:5432
        # An instance keeps its connection. Without this, each request gets a new instance, and has to log in.
        wasm.sampan.dev/requests-per-instance: "10000"
        # So a pod has at most this many connections, of the 100 that PostgreSQL accepts.
        wasm.sampan.dev/concurrency: "16"
        # This ends an instance that waits for a primary on a lost machine.
        wasm.sampan.dev/request-timeout-seconds: "5"
    spec:
      automountServiceAccountToken: false
      containers:
        - name: visits
          image: visits:1
          envFrom: [{configMapRef: {name: postgres-client}}]
          env:
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres-app, key: password}}}
          ports: [{containerPort: 8080}]
          readinessProbe:
            tcpSocket: {port: 8080}
---
apiVersion: v1
kind: Service
metadata:
  name: visits
spec:
  selector: {app: visits}
  ports: [{port: 80, targetPort: 8080}]
