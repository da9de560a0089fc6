# The admission policy, and the real pods and their Ingress beside those of examples/web.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: conventions}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}
  validations:
    - expression: object.spec.containers.all(c, !c.image.endsWith(':latest') && c.name.matches('^[a-z-]+$'))
    - expression: "!has(object.metadata.labels) || object.metadata.labels.all(key, size(key) < 64)"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: conventions}
spec: {policyName: conventions, validationActions: [Deny]}
---
apiVersion: v1
kind: Pod
metadata: {name: files, labels: {app: files}}
spec:
  nodeName: node-1
  terminationGracePeriodSeconds: 0
  containers:
    - name: files
      image: files:1
      command: [sh, -c, "yes a line of the log, as a server writes it | head -n 200000; exec httpd -f -p 8080 -h /www"]
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: files}
spec:
  selector: {app: files}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  annotations: {ingress.sampan.dev/ssl-redirect: "false"}
spec:
  tls: [{hosts: [shop.test], secretName: shop}]
  rules:
    - host: shop.test
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}
          - {path: /api, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
          - {path: /files, pathType: Prefix, backend: {service: {name: files, port: {number: 80}}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: containers}
spec:
  completions: 60
  parallelism: 8
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "files:1", command: [cat, /etc/hosts]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: components}
spec:
  completions: 60
  parallelism: 8
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "demo/primes:1", args: ["1000"]}]
