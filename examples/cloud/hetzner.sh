#!/bin/sh
# Assigns a Hetzner Cloud Floating IP to this server. weir calls it as: hetzner.sh take ADDRESS lo
#
# It needs hcloud, cloud-init, and an API token with write permission in a file that only root can read.
set -eu
[ "$1" = take ] || exit 0
address=$2

HCLOUD_TOKEN=$(cat /etc/weir/hcloud.token)
export HCLOUD_TOKEN

# Reads lines of "ADDRESS ID", and prints the ID of those for our address. An IPv6 ADDRESS is a /64 range.
select_by_address() {
	awk -v address="$address" '
		function network(ip, groups) {
			sub("/.*", "", ip)
			while (ip ~ /::/ && split(ip, groups, ":") < 9) sub("::", ":0::", ip)
			sub("::", ":", ip)
			split(ip, groups, ":")
			return groups[1] ":" groups[2] ":" groups[3] ":" groups[4]
		}
		network($1) == network(address) { print $2 }'
}

all=$(hcloud floating-ip list --output noheader --output columns=ip,id)
floating_ip=$(echo "$all" | select_by_address)
if [ -z "$floating_ip" ]; then
	echo "the project has no Floating IP with the address $address" >&2
	exit 1
fi

server=$(cloud-init query instance_id)
current=$(hcloud floating-ip describe "$floating_ip" --output 'format={{with .Server}}{{.ID}}{{end}}')
[ "$current" != "$server" ] || exit 0
hcloud floating-ip assign "$floating_ip" "$server"
