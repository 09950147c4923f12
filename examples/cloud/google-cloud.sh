#!/bin/sh
# Points the forwarding rules of an address at this Compute Engine instance. weir calls it as: google-cloud.sh take ADDRESS lo
#
# It needs gcloud, a regional forwarding rule with the address, and a target instance with the name of each VM:
#   gcloud compute target-instances create lb1 --instance lb1 --zone europe-west1-b
# The VM's service account needs the scope compute-rw, and the permissions compute.forwardingRules.list, compute.forwardingRules.get,
# compute.forwardingRules.setTarget, compute.targetInstances.use and compute.regionOperations.get.
set -eu
[ "$1" = take ] || exit 0
address=$2

zone=europe-west1-b # the zone of this VM

region=${zone%-*}
instance=$(hostname -s)
# The launcher in /snap/bin is setuid, so it cannot start under weir's systemd unit. The snap's own gcloud can.
PATH=$PATH:/snap/google-cloud-cli/current/bin:/snap/google-cloud-sdk/current/bin
CLOUDSDK_CONFIG=$(mktemp -d) # weir's systemd unit makes root's home directory read-only
export CLOUDSDK_CONFIG
trap 'rm -rf "$CLOUDSDK_CONFIG"' EXIT

# Reads lines of "ADDRESS NAME", and prints the NAME of those for our address. An IPv6 ADDRESS is a /96 range.
select_by_address() {
	awk -v address="$address" '
		function network(ip, groups) {
			sub("/.*", "", ip)
			while (ip ~ /::/ && split(ip, groups, ":") < 9) sub("::", ":0::", ip)
			sub("::", ":", ip)
			split(ip, groups, ":")
			return groups[1] ":" groups[2] ":" groups[3] ":" groups[4] ":" groups[5] ":" groups[6]
		}
		network($1) == network(address) { print $2 }'
}

all=$(gcloud compute forwarding-rules list --regions "$region" --format 'value(IPAddress,name)' --quiet)
rules=$(echo "$all" | select_by_address)
if [ -z "$rules" ]; then
	echo "$region has no forwarding rule with the address $address" >&2
	exit 1
fi

# An address may have several rules, such as for TCP and UDP. They move at once, to stay within weir's time limit.
pids=
for rule in $rules; do
	(
		current=$(gcloud compute forwarding-rules describe "$rule" --region "$region" --format 'value(target)' --quiet)
		case $current in */zones/"$zone"/targetInstances/"$instance") exit 0 ;; esac
		gcloud compute forwarding-rules set-target "$rule" --region "$region" --target-instance "$instance" --target-instance-zone "$zone" --quiet
	) &
	pids="$pids $!"
done
status=0
for pid in $pids; do
	wait "$pid" || status=$?
done
exit "$status"
