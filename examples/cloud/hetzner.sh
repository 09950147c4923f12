#!/bin/sh
# Assigns a Hetzner Cloud Floating IP to this server. weir calls it as: hetzner.sh take ADDRESS lo
#
# It needs hcloud, cloud-init, and an API token with write permission in a file that only root can read.
set -eu
[ "$1" = take ] || exit 0

floating_ip=weir # the name or the ID of the Floating IP
HCLOUD_TOKEN=$(cat /etc/weir/hcloud.token)
export HCLOUD_TOKEN

server=$(cloud-init query instance_id)
current=$(hcloud floating-ip describe "$floating_ip" --output 'format={{with .Server}}{{.ID}}{{end}}')
[ "$current" != "$server" ] || exit 0
hcloud floating-ip assign "$floating_ip" "$server"
