# A WebAssembly component (wasi:http). Only the image tells it from a container.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
spec:
  replicas: 2
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      containers:
        - name: api
          image: demo/hello:1
          imagePullPolicy: Never # it comes from `sampan image load --demo`, not from a registry
          ports: [{name: http, containerPort: 8080}]
          readinessProbe:
            httpGet: {path: /, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 10m, memory: 8Mi}
            limits: {memory: 64Mi}
      terminationGracePeriodSeconds: 2
---
apiVersion: v1
kind: Service
metadata:
  name: api
spec:
  selector: {app: api}
  ports: [{port: 80, targetPort: http}]
