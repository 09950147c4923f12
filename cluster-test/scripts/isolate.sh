#!/bin/sh
# Usage: isolate.sh COMMAND...
#
# As root, weir creates its default directories, and gives them to the account of its "user" directive. This script runs
# a test command in a mount namespace where they are empty and temporary, so that the host's stay as they were.
[ "$(id -u)" -eq 0 ] || exec "$@"

# weir records the login user behind sudo as the author of a change, and the tests expect root.
{ echo 4294967295 >/proc/self/loginuid; } 2>/dev/null

dirs='/var/lib/weir /var/log/weir'
created=
for dir in $dirs; do
	mkdir "$dir" 2>/dev/null && created="$created $dir"
done
trap '[ -z "$created" ] || find $created -depth -type d -empty -delete' EXIT
trap 'exit 130' INT TERM

if unshare --mount true 2>/dev/null; then
	# shellcheck disable=SC2016 # the inner shell expands them
	unshare --mount sh -c 'for dir in $0; do mount -t tmpfs -o mode=755 tmpfs "$dir"; done; exec "$@"' "$dirs" "$@"
else
	"$@" # many containers deny namespaces even to root
fi
