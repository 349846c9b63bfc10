# A PostgreSQL server with the databases d0 and d1, and the DSN Secrets chat-d0 and chat-d1 for examples/own-databases.yaml.
#
#   kubectl apply -f examples/postgresql.yaml -f examples/own-databases.yaml
#
# For evaluation only: one server, no backups and a publicly known password.
---
apiVersion: v1
kind: Secret
metadata:
  name: postgresql
  labels: {app.kubernetes.io/name: postgresql}
stringData:
  password: timcluster
---
# One Secret per database, referenced by `spec.databases[].dsnSecretRef`.
apiVersion: v1
kind: Secret
metadata:
  name: chat-d0
  labels: {app.kubernetes.io/name: postgresql}
stringData:
  dsn: postgres://tim:timcluster@postgresql:5432/d0
---
apiVersion: v1
kind: Secret
metadata:
  name: chat-d1
  labels: {app.kubernetes.io/name: postgresql}
stringData:
  dsn: postgres://tim:timcluster@postgresql:5432/d1
---
# Runs once, when the volume is empty.
apiVersion: v1
kind: ConfigMap
metadata:
  name: postgresql-init
  labels: {app.kubernetes.io/name: postgresql}
data:
  databases.sql: |
    CREATE DATABASE d0;
    CREATE DATABASE d1;
---
apiVersion: v1
kind: Service
metadata:
  name: postgresql
  labels: {app.kubernetes.io/name: postgresql}
spec:
  selector: {app.kubernetes.io/name: postgresql}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgresql
  labels: {app.kubernetes.io/name: postgresql}
spec:
  serviceName: postgresql
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: postgresql}
  template:
    metadata:
      labels: {app.kubernetes.io/name: postgresql}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: # complies with the "restricted" Pod Security Standard
        runAsNonRoot: true
        runAsUser: 70 # the "postgres" user in the Alpine images
        runAsGroup: 70
        fsGroup: 70
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgresql
          image: docker.io/library/postgres:17-alpine
          imagePullPolicy: IfNotPresent
          args: ["-c", "max_connections=300"] # each node has a connection pool per database
          env:
            - {name: POSTGRES_USER, value: tim}
            - name: POSTGRES_PASSWORD
              valueFrom:
                secretKeyRef: {name: postgresql, key: password}
            - {name: POSTGRES_DB, value: postgres}
            # PostgreSQL requires an empty directory, and some providers put files in the volume root.
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          ports:
            - {name: postgresql, containerPort: 5432}
          readinessProbe:
            exec: # uses TCP to skip the temporary initialisation server, which listens only on a Unix socket
              command: [pg_isready, --host, 127.0.0.1, --username, tim, --dbname, d1]
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: init, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
            - {name: run, mountPath: /var/run/postgresql}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: init
          configMap: {name: postgresql-init}
        - name: run
          emptyDir: {medium: Memory}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
