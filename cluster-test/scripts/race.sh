#!/bin/sh
# Usage: race.sh 'PACKAGES' [FLAG...]
#
# Runs bin/runtests on the packages with the race detector. The flags are those of go test.
#
# The race detector crashes when two threads run timers of one testing/synctest bubble at once (golang.org/issue/78156), so packages that
# use fake time run on one thread. Their tests run one at a time, or a test that computes would starve one that uses real time.

# shellcheck disable=SC2086 # GO and the lists of packages and flags are split into words
go=${GO:-go}
packages=$1
shift
runtests=$PWD/bin/runtests
isolate=$(dirname "$0")/isolate.sh
one_thread='-parallel 1 -cpu 1'

# These packages only parse files or drive other programs, and are not compiled.
excluded='config|config/reference|cluster-test/(aging|animation|apishape|bench|compare|machines|matrix|packaging|planted|repository|search)'
uses_fake_time='testing/(synctest|simhost|simnode|nodetest)'

export CGO_ENABLED=1
export GORACE='halt_on_error=1 atexit_sleep_ms=0' # by default, each test binary would sleep for a second before it exits

list=$($go list -race -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $packages) || exit 1
[ -n "$list" ] || exit 1
simulation=$(echo "$list" | cut -d ' ' -f 1 | grep '/cluster-test/simulation$')
list=$(echo "$list" | grep -v -E "^github.com/weir-lb/weir/($excluded|cluster-test/simulation) ")
fake_time=$(echo "$list" | grep -E "$uses_fake_time" | cut -d ' ' -f 1)
real_time=$(echo "$list" | grep -v -E "$uses_fake_time" | cut -d ' ' -f 1)
if [ -z "$simulation$fake_time$real_time" ]; then
	echo 'race.sh excludes all of these packages' >&2
	exit 1
fi

# Of the simulation, only the tests that call testtier.Race run, beside the other packages on fake time.
status=0
[ -z "$simulation" ] || "$runtests" -tier Race -packages $simulation $go test -race $one_thread "$@" &
[ -z "$fake_time" ] || sh "$isolate" "$runtests" $go test -race -p 4 $one_thread "$@" $fake_time || status=1
wait $! || status=1
[ -z "$real_time" ] || sh "$isolate" "$runtests" $go test -race -p 3 -parallel 4 "$@" $real_time || status=1
exit $status
