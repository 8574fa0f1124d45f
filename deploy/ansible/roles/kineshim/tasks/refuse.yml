---
# A machine that was wiped looks like a new one. Only the other members show the difference.

- name: Refuse servers of different clusters
  run_once: true
  ansible.builtin.fail:
    msg: >-
      The servers belong to different clusters: {{ kineshim_established | items2dict('host', 'cluster') }}.
      Correct the inventory. No cluster was changed.
  when: kineshim_established | map(attribute='cluster') | unique | length > 1

- name: Refuse a database without a cluster
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} has a database in {{ kineshim_data_dir }}, but no server has a
      cluster identity. That database may be the only copy: keep it, and see docs/recover/emergency.md. No cluster
      was created.
  when: kineshim_state.has_database and not kineshim_complete

- name: Refuse to create a cluster for servers that had one
  vars:
    servers: "{{ kineshim_server_hosts | map('extract', hostvars, ['kineshim_state', 'addresses']) | flatten }}"
    peers: >-
      {{ item.peers | selectattr('role', '==', 'data') | map(attribute='raft')
         | map('regex_replace', '^\[|\]?:[0-9]+$', '') | list }}
  ansible.builtin.fail:
    msg: >-
      The witness is a member of cluster {{ item.clusterID }} with these servers, but both have lost
      their data, or their disks aren't mounted. No cluster was created. To start over with an empty
      cluster, into which you can restore a snapshot (docs/recover/snapshots.md), stop raftwitness on
      {{ inventory_hostname }}, remove {{ kineshim_data_dir }}/{{ item.clusterID }} there, and
      run this again.
  loop: "{{ kineshim_state.identities }}"
  loop_control:
    label: "{{ item.clusterID }}"
  when: not kineshim_is_server and not kineshim_complete and peers | intersect(servers) | length > 0

- name: Refuse a member that has lost its data
  vars:
    survivor: "{{ kineshim_established[0].identities | first | default({'name': '', 'peers': []}) }}"
    lost: >-
      {{ survivor.peers | selectattr('role', '==', 'data') | map(attribute='name') | reject('==', survivor.name)
         | first | default('NAME') }}
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} should be a member of cluster {{ kineshim_cluster }}, but has no identity
      in {{ kineshim_data_dir }}. If its disk isn't mounted, mount it. If it was wiped or is a new
      machine, run "shimctl {{ 'node replace ' ~ lost if kineshim_is_server else 'witness replace' }}" on
      {{ kineshim_first_server }}, and the command that it prints on {{ inventory_hostname }} (docs/operate/replace.md).
      Then run this again. The cluster was not changed.
  when: kineshim_complete and not kineshim_is_member and not kineshim_state.has_token

- name: Refuse a member that has lost its configuration
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} is a member of cluster {{ kineshim_cluster }}, but {{ kineshim_config_file }}
      is missing. Restore that file (docs/reference/configuration.md), and run this again.
  when: kineshim_is_member and not kineshim_config_stat.stat.exists
