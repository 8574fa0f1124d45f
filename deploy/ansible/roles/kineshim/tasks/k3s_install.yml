---
# It fails if k3s would start without the cluster's data, for example before a migration.
- name: Check that k3s can be installed
  ansible.builtin.command: shimctl k3s install-command
  register: kineshim_k3s_command
  changed_when: false
  when: not ansible_check_mode

# A k3s that was installed a moment ago may not have registered its version yet.
- name: Read the other server's version of k3s
  ansible.builtin.shell: PATH=$PATH:/usr/local/bin:/opt/bin; ! command -v k3s >/dev/null || k3s --version
  delegate_to: "{{ kineshim_server_hosts | reject('==', inventory_hostname) | first }}"
  register: kineshim_other_k3s
  check_mode: false
  changed_when: false

- name: Install k3s
  vars:
    known: "{{ kineshim_k3s_command.stdout | default('') }} {{ kineshim_other_k3s.stdout }}"
    version: "{{ kineshim_k3s_version or known | regex_findall('v[0-9][0-9.rc-]+[+]k3s[0-9]+') | first | default('') }}"
  block:
    - name: Report the installation of k3s
      ansible.builtin.debug:
        msg: Would install k3s {{ version }} with {{ kineshim_k3s_installer }}.
      changed_when: true
      when: ansible_check_mode

    - name: Copy the other server's options
      ansible.builtin.command: shimctl k3s prepare
      changed_when: true
      when: "'k3s prepare' in kineshim_k3s_command.stdout | default('')"

    - name: Run k3s's installer
      ansible.builtin.shell: |
        set -e
        installer=$(curl -fsSL {{ kineshim_k3s_installer | quote }})
        printf '%s\n' "$installer" | INSTALL_K3S_VERSION={{ version | quote }} sh -s - server
      changed_when: true
      when: not ansible_check_mode
