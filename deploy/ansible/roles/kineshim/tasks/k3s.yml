---
- name: Look for k3s and its configuration
  ansible.builtin.shell: |
    test ! -e /etc/rancher/k3s/config.yaml.d/kineshim.yaml || echo configured
    test ! -e /etc/systemd/system/k3s.service || echo installed
  register: kineshim_k3s_found
  check_mode: false
  changed_when: false

# init and join configure neither an existing cluster nor a k3s that has data.
- name: Require k3s's configuration
  ansible.builtin.fail:
    msg: >-
      The kineshim cluster is running, but k3s on {{ inventory_hostname }} is not configured for it. If a
      server has a k3s with data, run "shimctl k3s migrate" there (docs/start/migrate.md). Otherwise, run
      "shimctl k3s configure" on both servers. Then run this again.
  when:
    - kineshim_k3s | bool and 'configured' not in kineshim_k3s_found.stdout_lines
    - not (ansible_check_mode and (kineshim_joins or not kineshim_complete))

# One at a time, so that the second server gets the first one's version.
- name: Install k3s
  ansible.builtin.include_tasks: k3s_install.yml
  loop: "{{ kineshim_server_hosts }}"
  loop_control:
    loop_var: kineshim_k3s_host
  when:
    - kineshim_k3s_install | bool and inventory_hostname == kineshim_k3s_host
    - "'installed' not in kineshim_k3s_found.stdout_lines"

# The installer may have been interrupted after it had written the unit.
- name: Start k3s
  ansible.builtin.systemd:
    name: k3s
    state: started
    enabled: true
  when: kineshim_k3s_install | bool and 'installed' in kineshim_k3s_found.stdout_lines
