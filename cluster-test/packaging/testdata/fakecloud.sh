#!/bin/sh
# Stands for the commands that the example hooks call on $MACHINE, which has two private addresses. $DENY makes each "query" or "move" fail.
# Each file in $TMPDIR/state is a provider's resource, with the line "ADDRESS [MACHINE [PRIVATE_ADDRESS]]".
set -eu
cd "$TMPDIR/state"
exec 8<.
flock 8
call="${0##*/} $*"

fail() { echo "$*" >&2; exit 1; }
permit() { [ "${DENY-}" != "$1" ] || fail denied; }
load() { read -r address machine private <"$1"; }
move() { permit move; load "$1"; echo "$address $2" >"$1"; }

case $call in
"cloud-init query instance_id" | "hostname -s") echo "$MACHINE" ;;
"cloud-init query region") echo eu-west-1 ;;
"cat /etc/weir/hcloud.token") echo token ;;
"sleep 1") ;;
"ip -4 route show default") echo "default via 10.0.0.1 dev ens5 proto dhcp src 10.0.0.5 metric 100" ;;
"ip -4 -o address show dev ens5 scope global") printf '2: ens5    inet %s/24 brd 10.0.0.255 scope global ens5\n' 10.0.0.5 10.0.0.50 ;;

"aws ec2 describe-addresses --public-ips "*" --query Addresses[0].[AllocationId,InstanceId] --output text")
	permit query
	name=$(grep -lwF "$4" -- *) || fail "Address '$4' not found."
	load "$name"
	printf '%s\t%s\n' "$name" "${machine:-None}"
	;;
"aws ec2 describe-addresses --filters Name=instance-id,Values=$MACHINE --query "*" --output text")
	permit query
	for name in *; do
		load "$name"
		if rm ".$name.new" 2>/dev/null; then continue; fi # eventual consistency: the first list lacks a new association
		case "$machine $6" in
		"$MACHINE Addresses[].[PublicIp]") echo "$address" ;;
		"$MACHINE Addresses[].[PrivateIpAddress]") echo "$private" ;;
		esac
	done
	;;
"aws ec2 associate-address --allocation-id "*" --instance-id "*" --allow-reassociation --output text")
	target="$6 10.0.0.5"
	[ "$7" != --private-ip-address ] || target="$6 $8"
	for name in *; do # EC2 disassociates the previous Elastic IP of the private address
		load "$name"
		[ "$machine $private" != "$target" ] || move "$name" ""
	done
	move "$4" "$target"
	: >".$4.new"
	;;

"gcloud compute forwarding-rules list --regions europe-west1 --format value(IPAddress,name) --quiet" | \
	"hcloud floating-ip list --output noheader --output columns=ip,id")
	permit query
	for name in *; do
		load "$name"
		printf '%s\t%s\n' "$address" "$name"
	done
	;;
"gcloud compute forwarding-rules describe "*" --region europe-west1 --format value(target) --quiet")
	permit query
	load "$4"
	echo "https://www.googleapis.com/compute/v1/projects/shop/zones/europe-west1-b/targetInstances/$machine"
	;;
"gcloud compute forwarding-rules set-target "*" --region europe-west1 --target-instance "*" --target-instance-zone europe-west1-b --quiet")
	move "$4" "$8"
	;;
"hcloud floating-ip describe "*" --output format={{with .Server}}{{.ID}}{{end}}")
	permit query
	load "$3"
	echo "$machine"
	;;
"hcloud floating-ip assign "*) move "$3" "$4" ;;
*) fail "unexpected command: $call" ;;
esac
