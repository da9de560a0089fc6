# The component of hello.yaml as a dormant pod: it stays Ready, and has a process only while it gets requests.
apiVersion: v1
kind: Pod
metadata:
  name: dormant-hello
  annotations: {wasm.sampan.dev/idle-seconds: "1"}
spec:
  runtimeClassName: wasm-dormant
  terminationGracePeriodSeconds: 2
  containers:
    - name: hello
      image: demo/hello:1
      imagePullPolicy: IfNotPresent
      ports: [{containerPort: 8080}]
      resources:
        requests: {cpu: 1m, memory: 1Mi}
        limits: {memory: 64Mi}
