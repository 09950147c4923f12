#!/bin/sh
# Usage: image.sh DIR
#
# Builds a Debian 12 system for QEMU in DIR: disk.qcow2, vmlinuz and initrd.img. It has every package that the tests and the provisioning
# scripts of vagrant/ need, because the machines reach no mirror. Does nothing if this version of the script has built DIR.
set -eu
dir=$1
! cmp -s "$0" "$dir/image.sh" || exit 0
echo "building $dir; that takes about two minutes"
new=$dir.new
root=$new/root
rm -rf --one-file-system "$new"
mkdir -p "$new"

# tiny-initramfs starts no udev, which saves much time in emulation.
packages=linux-image-amd64,tiny-initramfs,systemd-sysv,udev,kmod,dbus,iproute2,procps,ufw,nftables,curl,sudo,openssh-server
packages=$packages,rsync,nodejs,dnsmasq # for Vagrant
mmdebstrap --quiet --variant=apt --architectures=amd64 --include=$packages bookworm "$root"

version=$(ls "$root/lib/modules")
cp "$root/boot/vmlinuz-$version" "$new/vmlinuz"
chroot "$root" mktirfs -o /initrd.new -m no -M no --include-modules=virtio_pci,virtio_blk,crc32c_generic,ext4 "$version"
mv "$root/initrd.new" "$new/initrd.img"

echo '/dev/vda / ext4 defaults 0 0' >"$root/etc/fstab"
: >"$root/etc/machine-id"
: >"$root/etc/resolv.conf"
rm "$root/etc/hostname"

# The tests log in as root over a serial port, which works whatever they do to the network and the firewall.
chroot "$root" passwd --quiet --delete root
cat >"$root/etc/systemd/system/serial-ssh.service" <<'UNIT'
[Unit]
Description=SSH server on a serial port
Requires=dev-virtio\x2dports-ssh.device
After=dev-virtio\x2dports-ssh.device multi-user.target

[Service]
ExecStartPre=mkdir -p /run/sshd
ExecStart=sh -c 'exec /usr/sbin/sshd -i -o UsePAM=no -o PermitRootLogin=yes -o PermitEmptyPasswords=yes <>/dev/virtio-ports/ssh >&0'

[Install]
WantedBy=multi-user.target
UNIT
systemctl --quiet --root="$root" enable serial-ssh systemd-networkd
systemctl --quiet --root="$root" disable ssh dnsmasq

# In emulation, each unit, generator, device and module adds to the time of a boot.
systemctl --quiet --root="$root" mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service \
	fstrim.timer getty.target systemd-logind.service modprobe@.service dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount \
	sys-kernel-tracing.mount systemd-binfmt.service systemd-network-generator.service systemd-update-utmp.service \
	systemd-update-utmp-runlevel.service systemd-modules-load.service systemd-sysusers.service
mkdir -p "$root/etc/systemd/system-generators" "$root/etc/systemd/system/systemd-udev-trigger.service.d"
for generator in $(ls "$root/lib/systemd/system-generators" | grep -v -e debug -e fstab); do
	ln -s /dev/null "$root/etc/systemd/system-generators/$generator"
done
cat >"$root/etc/systemd/system/systemd-udev-trigger.service.d/few-devices.conf" <<'UNIT'
[Service]
ExecStart=
ExecStart=udevadm trigger --action=add -s virtio -s block -s net -s acpi
UNIT
printf 'blacklist %s\n' cfg80211 floppy psmouse qemu_fw_cfg >"$root/etc/modprobe.d/unused.conf"

# Without the stamps, systemd would rebuild its caches at each first boot.
touch "$root/etc/.updated" "$root/var/.updated"

mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$new/disk.img" 4G >/dev/null
qemu-img convert -O qcow2 "$new/disk.img" "$new/disk.qcow2"
rm -rf --one-file-system "$root" "$new/disk.img" "$dir"
cp "$0" "$new/image.sh"
mv "$new" "$dir"
