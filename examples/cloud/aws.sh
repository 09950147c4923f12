#!/bin/sh
# Associates an Elastic IP with this EC2 instance. weir calls it as: aws.sh take ADDRESS lo
#
# It needs the AWS CLI and cloud-init. The instance's role needs ec2:DescribeAddresses and ec2:AssociateAddress.
set -eu
[ "$1" = take ] || exit 0
address=$2

instance=$(cloud-init query instance_id)
AWS_DEFAULT_REGION=$(cloud-init query region)
export AWS_DEFAULT_REGION

found=$(aws ec2 describe-addresses --public-ips "$address" --query 'Addresses[0].[AllocationId,InstanceId]' --output text)
read -r allocation current <<END
$found
END
[ "$current" != "$instance" ] || exit 0
aws ec2 associate-address --allocation-id "$allocation" --instance-id "$instance" --allow-reassociation --output text
