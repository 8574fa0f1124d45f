# An example of /etc/kineshim/kineshim.yaml for the data node node1. On node2 it is the same, with
# `node: node2`. See docs/reference/configuration.md for all keys. `kineshim --config FILE --check` lists all
# errors.
node: node1
data_dir: /var/lib/kineshim
accept_plain_text: false
client_listen: https://127.0.0.1:2379
members:
  node1: {raft: 192.168.1.10:2384, peer: 192.168.1.10:2383, postgres: 192.168.1.10:5433}
  node2: {raft: 192.168.1.11:2384, peer: 192.168.1.11:2383, postgres: 192.168.1.11:5433}
  witness: {raft: 192.168.1.12:2384}
