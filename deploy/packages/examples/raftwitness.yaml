# An example of /etc/raftwitness/raftwitness.yaml. See docs/reference/configuration.md for all keys.
node: witness
data_dir: /var/lib/raftwitness
listen: 0.0.0.0:2384
