# The cluster of compose.yaml. docs/reference/configuration.md has all settings.

instanceSecretFile: /etc/insi/secrets/instance-secret
rootPrefixFile: /etc/insi/secrets/root-prefix
defaultLeader: node0
dataDir: /var/lib/insi

nodes:
  node0: {raftBinding: "0.0.0.0:2222", raftAddress: "node0:2222", httpBinding: "0.0.0.0:8443"}
  node1: {raftBinding: "0.0.0.0:2222", raftAddress: "node1:2222", httpBinding: "0.0.0.0:8443"}
  node2: {raftBinding: "0.0.0.0:2222", raftAddress: "node2:2222", httpBinding: "0.0.0.0:8443"}
