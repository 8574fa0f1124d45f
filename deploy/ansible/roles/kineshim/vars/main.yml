---
# Internal variables. Those that use kineshim_state are valid after inspect.yml.

kineshim_members: "{{ kineshim_server_hosts + [kineshim_witness_host] }}"
kineshim_is_server: "{{ inventory_hostname in kineshim_server_hosts }}"
# The name of this host's package, program and service.
kineshim_program: "{{ 'kineshim' if kineshim_is_server else 'raftwitness' }}"
kineshim_config_file: /etc/{{ kineshim_program }}/{{ kineshim_program }}.yaml
kineshim_settings: "{{ kineshim_config.content | default('') | b64decode | from_yaml or {} }}"
kineshim_data_dir: "{{ kineshim_settings.data_dir | default('/var/lib/' ~ kineshim_program) }}"
kineshim_control_socket: "{{ kineshim_settings.control_socket | default(kineshim_data_dir ~ '/control.sock') }}"
kineshim_machine_flags: >-
  {{ (['--name', kineshim_name | string] if kineshim_name else [])
     + (['--advertise', kineshim_address] if kineshim_address else []) }}
kineshim_vips: "{{ [kineshim_vip] | flatten | select | join(',') }}"

# A machine keeps its token until its join has finished. The first server can't print it again, and
# issues no new ones after both other machines have contacted it. Only root can read the file, and
# tokens must never appear in Ansible's output, in logs or in process arguments.
kineshim_token_file: /etc/{{ kineshim_program }}/ansible-join-token
kineshim_token_pattern: 'kj1\.[A-Za-z0-9_-]+'

# The servers that have, or are creating, a cluster.
kineshim_established: >-
  {{ kineshim_server_hosts | map('extract', hostvars, 'kineshim_state') | selectattr('cluster') | list }}
kineshim_cluster: "{{ kineshim_established | map(attribute='cluster') | first | default('') }}"
kineshim_first_server: "{{ kineshim_established | map(attribute='host') | first | default(kineshim_server_hosts[0]) }}"
# Whether the members are final. Until then, the first server can issue new tokens.
kineshim_complete: "{{ kineshim_established | selectattr('complete') | list | length > 0 }}"
kineshim_is_member: >-
  {{ kineshim_state.cluster != '' if kineshim_is_server
     else kineshim_cluster in kineshim_state.identities | map(attribute='clusterID') }}
kineshim_needs_token: "{{ not kineshim_complete and inventory_hostname != kineshim_first_server }}"
kineshim_joins: "{{ kineshim_needs_token or kineshim_state.has_token }}"
