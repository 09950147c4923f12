# Installs weir, forms a cluster and applies site.conf. A second run changes nothing.
#
#   ansible-playbook -i inventory.ini playbook.yml
#
# The hosts need weir's package repository; see docs/guides/packages.md. Include a member of the cluster in every run, or the
# playbook creates a new cluster.
- name: Set up a weir cluster
  hosts: weir
  become: true
  any_errors_fatal: true
  vars:
    members: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('secret.stat.exists') | map(attribute='inventory_hostname') }}"
    first: "{{ (members + ansible_play_hosts) | first }}"
  tasks:
    - name: Install weir
      ansible.builtin.package:
        name: weir

    - name: Start weir
      ansible.builtin.service:
        name: weir
        state: started
        enabled: true

    - name: Find the hosts that are in the cluster already
      ansible.builtin.stat:
        path: /etc/weir/cluster.secret
        get_checksum: false
      register: secret

    - name: Create the cluster
      ansible.builtin.command: weir cluster init {{ cluster_name }} --listen {{ ansible_host }} --if-not-exists -o json
      when: inventory_hostname == first
      register: init
      changed_when: init.rc == 0 and (init.stdout | from_json).changed
      no_log: true # the output has the join token

    - name: Join the cluster
      ansible.builtin.command:
        cmd: weir cluster join - --listen {{ ansible_host }} --accept-shared-config --if-not-exists -o json
        stdin: "{{ (hostvars[first].init.stdout | from_json).token }}"
      when: inventory_hostname != first
      throttle: 1
      register: join
      changed_when: join.rc == 0 and (join.stdout | from_json).changed
      no_log: true

    - name: Copy the shared configuration
      ansible.builtin.copy:
        src: site.conf
        dest: /etc/weir/site.conf
        mode: "0600"
      when: inventory_hostname == first

    - name: Apply the shared configuration
      ansible.builtin.command: weir config apply /etc/weir/site.conf --watch {{ watch }} --reason ansible
      when: inventory_hostname == first
      register: apply
      changed_when: not apply.stdout.startswith('no changes')
