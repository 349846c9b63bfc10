# A cluster whose calls can be relayed, and a coturn server for it. See docs/how-to/calls.md.
#
#   kubectl create secret generic chat-turn --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl label node NODE timcluster.io/turn=true
#
# Replace turn.example.org with that machine's public name, and 203.0.113.10 with its public address.
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  calls:
    turn:
      urls: ["turn:turn.example.org:3478", "turn:turn.example.org:3478?transport=tcp"]
      secretRef: {name: chat-turn, key: secret}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: coturn
  labels: {app.kubernetes.io/name: coturn}
data:
  turnserver.conf: |
    realm=timcluster
    use-auth-secret
    fingerprint
    no-cli
    no-tls
    no-dtls
    no-tcp-relay
    no-multicast-peers
    log-file=stdout
    min-port=49152
    max-port=50151
    # Relays per account and in total, and bytes per second of each.
    user-quota=16
    total-quota=1000
    max-bps=500000
    # Any account gets a credential, so only public addresses may be peers.
    denied-peer-ip=0.0.0.0-0.255.255.255
    denied-peer-ip=10.0.0.0-10.255.255.255
    denied-peer-ip=100.64.0.0-100.127.255.255
    denied-peer-ip=127.0.0.0-127.255.255.255
    denied-peer-ip=169.254.0.0-169.254.255.255
    denied-peer-ip=172.16.0.0-172.31.255.255
    denied-peer-ip=192.0.0.0-192.0.2.255
    denied-peer-ip=192.88.99.0-192.88.99.255
    denied-peer-ip=192.168.0.0-192.168.255.255
    denied-peer-ip=198.18.0.0-198.19.255.255
    denied-peer-ip=224.0.0.0-255.255.255.255
    # All of IPv6 outside 2000::/3, which includes IPv4-mapped addresses, and Teredo and 6to4.
    denied-peer-ip=::1-1fff:ffff:ffff:ffff:ffff:ffff:ffff:ffff
    denied-peer-ip=4000::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff
    denied-peer-ip=2001::-2001:1ff:ffff:ffff:ffff:ffff:ffff:ffff
    denied-peer-ip=2002::-2002:ffff:ffff:ffff:ffff:ffff:ffff:ffff
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coturn
  labels: {app.kubernetes.io/name: coturn}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: coturn}
  template:
    metadata:
      labels: {app.kubernetes.io/name: coturn}
    spec:
      # A Service cannot forward a range of ports. The namespace's Pod Security Standard must be "privileged" for this.
      hostNetwork: true
      nodeSelector: {timcluster.io/turn: "true"}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: coturn
          image: docker.io/coturn/coturn:4-alpine
          command:
            - sh
            - -ec
            # As an argument, the secret would show in the machine's process list.
            - |
              { cat /config/turnserver.conf; printf static-auth-secret=; cat /secret/secret; echo; } >/tmp/turnserver.conf
              exec turnserver -c /tmp/turnserver.conf --pidfile=/tmp/pid --userdb=/tmp/db \
                --relay-ip="$HOST_IP" --external-ip="$PUBLIC_IP/$HOST_IP"
          env:
            - {name: PUBLIC_IP, value: 203.0.113.10}
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          ports:
            - {name: turn-udp, containerPort: 3478, protocol: UDP}
            - {name: turn-tcp, containerPort: 3478, protocol: TCP}
          readinessProbe:
            tcpSocket: {port: turn-tcp}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]} # the image's binary does not start without it
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: config, mountPath: /config, readOnly: true}
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: coturn}
        - name: secret
          secret: {secretName: chat-turn}
        - name: tmp
          emptyDir: {medium: Memory}
