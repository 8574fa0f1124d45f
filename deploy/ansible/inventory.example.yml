---
# See docs/start/other-installs.md, and roles/kineshim/defaults/main.yml for all variables.
kineshim_servers:
  hosts:
    node1: {ansible_host: 192.168.1.10}
    node2: {ansible_host: 192.168.1.11}
kineshim_witness:
  hosts:
    witness: {ansible_host: 192.168.1.12}
all:
  vars:
    kineshim_package_dir: dist
    kineshim_vip: 192.168.1.50
    kineshim_k3s: true
