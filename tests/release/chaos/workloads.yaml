# The applications of `tests/release/chaos/run`. All listen on port 8080, so that a connection to the wrong pod gets a wrong answer.
# Each has one pod on each of its nodes, and so returns to a node after a drain. `workloads.py` fills in PRE_STOP_SECONDS.
apiVersion: v1
kind: ConfigMap
metadata: {name: nginx}
data:
  main.conf: |
    user root; daemon off; master_process off; pid /tmp/pid;
    events {}
  web.conf: |
    include main.conf;
    http {
      access_log off; keepalive_requests 1000000;
      server { listen 8080; location / { return 200 $hostname; } location = /download { root /; limit_rate 64k; } }
    }
---
apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {password: chaos}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 5
  strategy: {rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}, matchLabelKeys: [pod-template-hash]}
      containers:
        - name: web
          image: chaos:1
          command: [nginx, -e, stderr, -c, /web/web.conf]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
          lifecycle: {preStop: {sleep: {seconds: PRE_STOP_SECONDS}}}
          volumeMounts: [{name: config, mountPath: /web}]
      volumes: [{name: config, configMap: {name: nginx}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, clusterIP: 10.96.0.80, selector: {app: web}, ports: [{port: 8000, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}}
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [m3, m4, m5]}]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: api}}, matchLabelKeys: [pod-template-hash]}
      containers:
        - name: api
          image: demo/hello:1
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
          lifecycle: {preStop: {sleep: {seconds: PRE_STOP_SECONDS}}}
---
apiVersion: v1
kind: Service
metadata: {name: api}
spec: {clusterIP: 10.96.0.81, selector: {app: api}, ports: [{port: 8000, targetPort: 8080}]}
---
# The same component, asleep between requests. The test finds its processes by their user.
apiVersion: apps/v1
kind: Deployment
metadata: {name: dormant}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxSurge: 100%, maxUnavailable: 0}}
  selector: {matchLabels: {app: dormant}}
  template:
    metadata: {labels: {app: dormant}, annotations: {wasm.sampan.dev/idle-seconds: "1"}}
    spec:
      runtimeClassName: wasm-dormant
      securityContext: {runAsUser: 7777}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [m3, m4, m5]}]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: dormant}}, matchLabelKeys: [pod-template-hash]}
      containers:
        - name: dormant
          image: demo/hello:1
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
          lifecycle: {preStop: {sleep: {seconds: PRE_STOP_SECONDS}}}
---
apiVersion: v1
kind: Service
metadata: {name: dormant}
spec: {clusterIP: 10.96.0.83, selector: {app: dormant}, ports: [{port: 8000, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
# The clients use both HTTP and HTTPS.
metadata: {name: web, annotations: {ingress.sampan.dev/ssl-redirect: "false"}}
spec:
  tls: [{hosts: [web.test], secretName: web}]
  rules:
    - host: web.test
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8000}}}}
          - {path: /api, pathType: Prefix, backend: {service: {name: api, port: {number: 8000}}}}
          - {path: /dormant, pathType: Prefix, backend: {service: {name: dormant, port: {number: 8000}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  serviceName: database
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      nodeSelector: {kubernetes.io/hostname: m5}
      containers:
        - name: redis
          image: chaos:1
          command: [redis-server, --port, "8080", --dir, /data, --appendonly, "yes", --appendfsync, always, --requirepass, $(PASSWORD)]
          env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: database, key: password}}}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec: {clusterIP: 10.96.0.82, selector: {app: database}, ports: [{port: 8000, targetPort: 8080}]}
---
# The test makes the sockets of its clients in these pods. They answer, too, for the connections from pod to pod.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      containers:
        - name: client
          image: chaos:1
          command: [nginx, -e, stderr, -c, /client/web.conf]
          volumeMounts: [{name: config, mountPath: /client}]
      volumes: [{name: config, configMap: {name: nginx}}]
---
# The policy in `workloads.py` keeps these pods from the database.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: denied}
spec:
  selector: {matchLabels: {app: denied}}
  template:
    metadata: {labels: {app: denied}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: denied, image: "chaos:1", command: [sleep, "7777777"]}]
