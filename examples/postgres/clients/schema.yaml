# A container as a client: psql creates the table of the two components. libpq reads the variables.
apiVersion: batch/v1
kind: Job
metadata:
  name: schema
spec:
  template:
    metadata:
      labels: {postgres-client: "true"}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      containers:
        - name: psql
          image: patroni:1
          command: [psql, -c, "create table if not exists visits (path text primary key, count bigint not null)"]
          envFrom: [{configMapRef: {name: postgres-client}}]
          env:
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres-app, key: password}}}
