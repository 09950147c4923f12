#!/bin/sh
# Usage: require-tests.sh COMMAND...
#
# Runs a runtests command, and fails if its -run pattern selects nothing. Without this, a make target would keep passing
# after its tests were renamed or moved.
dir=$(mktemp -d) || exit
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

{ "$@"; echo $? >"$dir/status"; } | tee "$dir/output"
if grep -q -e 'no tests to run' -e '^0 passed, 0 failed, 0 skipped$' "$dir/output"; then
	echo 'no test matches the pattern' >&2
	exit 1
fi
exit "$(cat "$dir/status")"
