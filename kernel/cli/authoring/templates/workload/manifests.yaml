apiVersion: apps/v1
kind: Deployment
metadata:
  name: "policy-name"
spec:
  selector:
    matchLabels: {app: "policy-name"}
  template:
    metadata:
      labels: {app: "policy-name"}
      annotations:
        # An instance serves this many requests, one after the other. Without the annotation, each request gets a new one.
        wasm.sampan.dev/requests-per-instance: "100"
    spec:
      containers:
        - name: "policy-name"
          # `sampan dev` puts its own tag on each image of this name.
          image: policy-name:1
          ports: [{containerPort: 8080}]
          readinessProbe:
            tcpSocket: {port: 8080}
---
apiVersion: v1
kind: Service
metadata:
  name: "policy-name"
spec:
  selector: {app: "policy-name"}
  ports: [{port: 80, targetPort: 8080}]
