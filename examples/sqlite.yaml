# DSN Secrets with which `tim up` keeps each database of examples/own-databases.yaml in a SQLite file under .tim/chat/data.
#
#   tim up examples/own-databases.yaml examples/sqlite.yaml
apiVersion: v1
kind: Secret
metadata: {name: chat-d0}
stringData: {dsn: "sqlite:"}
---
apiVersion: v1
kind: Secret
metadata: {name: chat-d1}
stringData: {dsn: "sqlite:"}
