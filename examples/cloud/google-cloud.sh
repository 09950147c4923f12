#!/bin/sh
# Points a forwarding rule at this Compute Engine instance. weir calls it as: google-cloud.sh take ADDRESS lo
#
# It needs gcloud, a regional forwarding rule with the address, and a target instance with the name of each VM:
#   gcloud compute target-instances create lb1 --instance lb1 --zone europe-west1-b
# The VM's service account needs the scope compute-rw, and the permissions compute.forwardingRules.get,
# compute.forwardingRules.setTarget, compute.targetInstances.use and compute.regionOperations.get.
set -eu
[ "$1" = take ] || exit 0

rule=weir           # the name of the forwarding rule
zone=europe-west1-b # the zone of this VM

region=${zone%-*}
instance=$(hostname -s)
# The launcher in /snap/bin is setuid, so it cannot start under weir's systemd unit. The snap's own gcloud can.
PATH=$PATH:/snap/google-cloud-cli/current/bin:/snap/google-cloud-sdk/current/bin
CLOUDSDK_CONFIG=$(mktemp -d) # weir's systemd unit makes root's home directory read-only
export CLOUDSDK_CONFIG
trap 'rm -rf "$CLOUDSDK_CONFIG"' EXIT

current=$(gcloud compute forwarding-rules describe "$rule" --region "$region" --format 'value(target)' --quiet)
case $current in */zones/"$zone"/targetInstances/"$instance") exit 0 ;; esac
gcloud compute forwarding-rules set-target "$rule" --region "$region" --target-instance "$instance" --target-instance-zone "$zone" --quiet
