#!/bin/sh
# Usage: check-format.sh
#
# Fails if gofmt would change a file that git tracks.

# shellcheck disable=SC2046 # one word for each file
unformatted=$(gofmt -l $(git ls-files '*.go'))
if [ -n "$unformatted" ]; then
	echo 'not formatted by gofmt:'
	echo "$unformatted"
	exit 1
fi
