apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
spec:
  replicas: 3
  # After a power failure, the first member may have to wait for another that has newer data.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      # Patroni finds its members by both labels.
      labels: {app: postgres, cluster-name: postgres}
    spec:
      serviceAccountName: postgres
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: postgres}
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        # PostgreSQL refuses a directory to which its group can write.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: patroni:1
          command: [sh, /etc/patroni/start.sh]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PATRONI_KUBERNETES_POD_IP, value: $(POD_IP)}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(POD_IP):8008"}
            - {name: PATRONI_RESTAPI_USERNAME, value: patroni}
            - {name: PATRONI_RESTAPI_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: patroni}}}
            - {name: PATRONI_REPLICATION_USERNAME, value: replicator}
            - {name: PATRONI_REPLICATION_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: replicator}}}
            - {name: PATRONI_REWIND_USERNAME, value: rewinder}
            - {name: PATRONI_REWIND_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: rewinder}}}
            - {name: APP_PASSWORD, valueFrom: {secretKeyRef: {name: postgres-app, key: password}}}
            - {name: PATRONICTL_CONFIG_FILE, value: /etc/patroni/member.yaml}
            # The socket and temporary files are in /dev/shm, since a drain refuses a pod with an emptyDir.
            - {name: PGHOST, value: /dev/shm}
            - {name: TMPDIR, value: /dev/shm}
          ports:
            - {name: postgres, containerPort: 5432}
            - {name: patroni, containerPort: 8008}
          # Ready is the primary, or a standby that counts for commits and has caught up. Drains and rollouts wait for that.
          readinessProbe:
            httpGet: {path: "/read-only-quorum?lag=16MB", port: patroni}
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [sh, /etc/patroni/stop.sh]}
          resources:
            requests: {cpu: 100m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql}
            - {name: config, mountPath: /etc/patroni}
      volumes:
        - {name: config, configMap: {name: postgres}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
# Clients connect to `postgres:5432`. The Service has no selector, since a primary that is cut off could not remove a label
# from its pod. Each new primary writes its own address into the Endpoints object.
apiVersion: v1
kind: Service
metadata:
  name: postgres
spec:
  ports: [{name: postgres, port: 5432}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: postgres
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: postgres}
