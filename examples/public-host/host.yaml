# A public federated host on one machine, for `tim up --public`. See docs/how-to/run-a-federated-cluster.md.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: host
spec:
  listeners:
  - {name: client, port: 443, tls: true, certificateSecretRef: {name: host-tls}}
  - {name: admin, port: 5082} # --public leaves it on loopback.
  - {name: border, port: 5084}
  - {name: directory, port: 5085}
  federation:
    network: example # Only hosts with the same name connect. It cannot be changed later.
    bootstrap: [] # To join a network: [{address: /dns/HOST/tcp/5085/p2p/ID}]
    advertise:
      border: chat.example:5084
      directory: chat.example:5085
      clientUrl: wss://chat.example:443/tim
  config:
    inline:
      security: {profile: public} # Bounds the storage of each account, and of all attachments.
      chat_page: {name: Example chat, demo: false} # Also logo_file and accent_color: docs/clients/chat-page.md
