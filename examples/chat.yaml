# Three nodes and two databases, each with half of the slots. Works both locally and on Kubernetes.
#
# Locally (`cargo tim up`), each database is a SQLite file under .tim/chat/data.
# On Kubernetes, each is one PostgreSQL pod, for evaluation. See docs/how-to/managed-databases.md.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 3
  managedDatabases: {count: 2}
  rebalance: {enabled: true} # After scaling or a restart, some clients reconnect so that all nodes get sessions.
  config:
    inline:
      sessions: {per_account_max: 10} # The default is one session per account, as in upstream tim.
      rooms: {invitations_need_consent: true} # Otherwise any account can reach any other by adding it to a room.
      directory: {enabled: true} # Every account can list and search display names and open rooms.
