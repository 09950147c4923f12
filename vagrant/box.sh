#!/bin/sh
# Usage: box.sh IMAGE BOX
#
# Makes a box for libvirt from the Debian system that cluster-test/machines/image.sh has built in the directory IMAGE. The box has no boot
# loader, so libvirt loads the kernel from that directory. `make vagrant-box` runs this script.
set -eu
image=$(realpath "$1")
box=$2
key=$(find /usr/share/rubygems-integration /opt/vagrant -path '*/keys/vagrant.pub' 2>/dev/null | head -n 1)
[ -n "$key" ] || { echo 'vagrant.pub is missing: install Vagrant' >&2; exit 1; }
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
qemu-img convert -O raw "$image/disk.qcow2" "$dir/disk.img"
mkdir "$dir/root"

# The mount ends with its namespace.
unshare --mount sh -eus "$dir/disk.img" "$dir/root" "$key" <<'SCRIPT'
mount -o loop "$1" "$2"
cd "$2"

# Vagrant replaces its well-known key at the first boot.
chroot . useradd --create-home --shell /bin/bash vagrant
install -D -m 600 "$3" home/vagrant/.ssh/authorized_keys
chroot . chown -R vagrant: /home/vagrant
echo 'vagrant ALL=(ALL) NOPASSWD: ALL' >etc/sudoers.d/vagrant
chroot . passwd --quiet --lock root
printf '[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n[DHCPv4]\nClientIdentifier=mac\n' >etc/systemd/network/eth0.network
systemctl --quiet --root="$2" disable serial-ssh
systemctl --quiet --root="$2" enable ssh
systemctl --quiet --root="$2" unmask getty.target systemd-logind.service # logind handles the power button, for `vagrant halt`
SCRIPT

qemu-img convert -O qcow2 "$dir/disk.img" "$dir/box.img"
echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 4}' >"$dir/metadata.json"
cat >"$dir/Vagrantfile" <<RUBY
Vagrant.configure("2") do |config|
  config.vm.provider "libvirt" do |machine|
    machine.kernel = "$image/vmlinuz"
    machine.initrd = "$image/initrd.img"
    machine.cmd_line = "root=/dev/vda rw net.ifnames=0 quiet"
  end
end
RUBY
mkdir -p "$(dirname "$box")"
tar -cf "$box" -C "$dir" metadata.json Vagrantfile box.img
