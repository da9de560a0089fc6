# A shop with a volume and an Ingress, a pod that crashes, and pods that hold up a drain.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {mode: fast}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: orders, namespace: shop}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Mi}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: db, namespace: shop}
  spec:
    selector: {matchLabels: {app: db}}
    template:
      metadata: {labels: {app: db}}
      spec:
        terminationGracePeriodSeconds: 0
        volumes: [{name: orders, persistentVolumeClaim: {claimName: orders}}]
        containers:
        - name: db
          image: busybox:1
          command: [sh, -c, "cat /data/orders; echo the first order >/data/orders; echo started; exec sleep 600"]
          volumeMounts: [{name: orders, mountPath: /data}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: cart, annotations: {rollout.sampan.dev/patience-seconds: "600"}}
  spec:
    selector: {matchLabels: {app: cart}}
    template:
      metadata: {labels: {app: cart}}
      spec:
        terminationGracePeriodSeconds: 0
        containers:
        - name: cart
          image: busybox:1
          env:
          - {name: STATUS, value: 200 OK}
          - name: SCRIPT
            value: |
              #!/bin/sh
              echo "error: <img src=x onerror=alert(2)>" >&2
              printf 'HTTP/1.0 %s\r\nContent-Length: 0\r\n\r\n' "$STATUS"
          command: [sh, -c, 'mkdir -p /www/cgi-bin; cd /www/cgi-bin; echo "$SCRIPT" >index.cgi; busybox chmod +x index.cgi; exec httpd -f -h /www']
          readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
- {apiVersion: v1, kind: Service, metadata: {name: cart}, spec: {selector: {app: cart}, ports: [{port: 80}]}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: cart}
  spec: {rules: [{host: cart, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: cart, port: {number: 80}}}}]}}]}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: cart}, spec: {minAvailable: 1, selector: {matchLabels: {app: cart}}}}
- apiVersion: v1
  kind: Pod
  metadata: {name: crash}
  spec: {restartPolicy: Never, containers: [{name: c, image: "busybox:1", command: [sh, -c, "echo DATABASE_URL is not set; exit 1"]}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: alone}
  spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "busybox:1", command: [sleep, "600"]}]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: anna, namespace: shop}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
  subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: anna}]
