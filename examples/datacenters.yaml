# Three data centres that serve one set of users, each with one node and a SQLite database. See docs/how-to/datacenters.md.
#
# Locally, `tim up examples/datacenters.yaml` supplies the Secret and the ports.
# On Kubernetes, first run `tim secret datacenters | kubectl apply -f -`. The clusters find each other by name in one
# namespace. At separate sites, apply one TimCluster at each, and give every member an `address` and a `clientUrl`.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: east
spec:
  dataCenter:
    name: east
    secretRef: {name: chat-dc}
    members:
    - {name: east, number: 1}
    - {name: west, number: 2}
    - {name: north, number: 3}
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: west
spec:
  dataCenter:
    name: west
    secretRef: {name: chat-dc}
    members:
    - {name: east, number: 1}
    - {name: west, number: 2}
    - {name: north, number: 3}
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: north
spec:
  dataCenter:
    name: north
    secretRef: {name: chat-dc}
    members:
    - {name: east, number: 1}
    - {name: west, number: 2}
    - {name: north, number: 3}
