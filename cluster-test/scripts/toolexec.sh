#!/bin/sh
# Usage: go test -toolexec 'sh toolexec.sh' ...
#
# Runs Go's tools at a low priority, so that they do not starve the clusters of tests that already run. It also keeps the latest test
# binary of each package and set of linker flags, because the go command would link it again for every run. `make clean` removes them.

# The compiler saves a tenth to a quarter of its time if it collects garbage only at a limit that few packages reach. The linker would
# reach it.
export GOGC=200
[ "${1##*/}" != compile ] || export GOGC=off GOMEMLIMIT=768MiB
[ "${1##*/}" = link ] || exec nice "$@"

output='' id='' flags='' previous=''
for arg; do
	[ "$previous" != -o ] || output=$arg
	case $arg in
	-buildid=*) id=$(echo "${arg#*=}" | tr / .) ;; # a hash of all inputs of the linker
	-*) flags="$flags $arg" ;;
	esac
	previous=$arg
done
[ -n "$id" ] || exec nice "$@"

dir=${GOCACHE:?}/weir-test-binaries/$(echo "$TOOLEXEC_IMPORTPATH$flags" | cksum | tr ' ' -)
cp "$dir/$id" "$output" 2>/dev/null && exit
nice "$@" || exit

# Another run may replace the binary at the same time. If it is lost, the next run links again.
{ rm -rf "$dir" && mkdir -p "$dir" && cp "$output" "$dir/new.$$" && mv "$dir/new.$$" "$dir/$id"; } 2>/dev/null || true
