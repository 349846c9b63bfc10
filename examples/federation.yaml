# Three independent clusters in one network, each with one node and a SQLite database. They share no secret.
# See docs/how-to/run-a-federated-cluster.md.
#
# Run it with `tim up examples/federation.yaml` or `kubectl apply -f examples/federation.yaml`.
# Beta and gamma know only alpha, and find each other through the directory. Alpha and beta are partners: each is the
# standby host of the other's users.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: alpha
spec:
  federation:
    network: example
    partners:
    - cluster: beta
    # Services have private addresses. In a public network, leave this out: peers choose the addresses that nodes dial.
    privateNetworks: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 198.18.0.0/15]
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: beta
spec:
  federation:
    network: example
    partners:
    - cluster: alpha
    bootstrap:
    - cluster: alpha
    privateNetworks: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 198.18.0.0/15]
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: gamma
spec:
  federation:
    network: example
    bootstrap:
    - cluster: alpha
    privateNetworks: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 198.18.0.0/15]
