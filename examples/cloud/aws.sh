#!/bin/sh
# Associates an Elastic IP with this EC2 instance. weir calls it as: aws.sh take ADDRESS lo
#
# It needs the AWS CLI, cloud-init, and an instance with one network interface. The instance's role needs ec2:DescribeAddresses and
# ec2:AssociateAddress.
#
# A private address carries only one Elastic IP. For each further one, assign a secondary private address to every instance, and
# configure it on the interface. The hook fails rather than replace another Elastic IP.
set -eu
[ "$1" = take ] || exit 0
address=$2

instance=$(cloud-init query instance_id)
AWS_DEFAULT_REGION=$(cloud-init query region)
export AWS_DEFAULT_REGION

# Prints a field of each Elastic IP of this instance.
list_own() {
	aws ec2 describe-addresses --filters "Name=instance-id,Values=$instance" --query "Addresses[].[$1]" --output text
}

found=$(aws ec2 describe-addresses --public-ips "$address" --query 'Addresses[0].[AllocationId,InstanceId]' --output text)
read -r allocation current <<END
$found
END
[ "$current" != "$instance" ] || exit 0

# weir runs the hooks of several addresses at once, and they must not choose the same private address.
exec 9<"$0"
flock 9

set -- --allocation-id "$allocation" --instance-id "$instance"
used=$(list_own PrivateIpAddress)
if [ -n "$used" ]; then
	device=$(ip -4 route show default | sed -n '1s/.* dev \([^ ]*\).*/\1/p')
	free=$(ip -4 -o address show dev "$device" scope global | sed 's/.* inet \([0-9.]*\).*/\1/' | grep -vxF "$used" | head -n 1)
	if [ -z "$free" ]; then
		echo "every private address of $instance has an Elastic IP; add a secondary private address to $device for $address" >&2
		exit 1
	fi
	set -- "$@" --private-ip-address "$free"
fi
aws ec2 associate-address "$@" --allow-reassociation --output text

# The API is eventually consistent, so keep the lock until the next hook can see the association.
for _ in 1 2 3 4 5; do
	if list_own PublicIp | grep -qxF "$address"; then
		break
	fi
	sleep 1
done
