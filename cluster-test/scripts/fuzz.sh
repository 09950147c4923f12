#!/bin/sh
# Usage: FUZZTIME=10s [SEED=1] fuzz.sh 'PACKAGES' [FLAG...]
#
# Runs each fuzz target of the packages for FUZZTIME, and prints the inputs that fail. Each package is built once for all its targets, with
# the given flags of go test. With SEED the mutator is seeded, and one worker starts from the seed corpus alone.

# shellcheck disable=SC2086 # GO and the lists of packages and flags are split into words
go=${GO:-go}
packages=$1
shift
binary=$PWD/bin/fuzz/test
cache=$PWD/bin/fuzz/cache
seed_flags=
if [ -n "$SEED" ]; then
	cache=$PWD/bin/fuzz/seeded
	seed_flags='-test.parallel 1 -test.fuzzminimizetime 0'
fi

# run_target PACKAGE DIR TARGET runs the fuzzer in the package's directory.
run_target() (
	cd "$2" || exit
	[ -z "$SEED" ] || export GODEBUG="fuzzseed=$SEED"
	"$binary" -test.run '^$' -test.fuzz "^$3\$" -test.fuzztime "${FUZZTIME:?}" -test.fuzzcachedir "$cache/$1" $seed_flags
)

# only_timed_out OUTPUT recognizes an error that Go's fuzzer sometimes reports when its duration expires. That is not a failure.
only_timed_out() {
	echo "$1" | grep -qx ' *context deadline exceeded' && ! echo "$1" | grep -q 'Failing input'
}

# print_failure DIR OUTPUT prints the fuzzer's output, and the input that it has saved.
print_failure() {
	echo "$2"
	for input in $(echo "$2" | sed -n 's/.*Failing input written to //p'); do
		cat "$1/$input"
	done
}

list=$($go list -f '{{.ImportPath}} {{.Dir}}' $packages) || exit 1
[ -n "$list" ] || exit 1
rm -rf bin/fuzz/seeded
mkdir -p bin/fuzz

failed=
while read -r package dir; do
	targets=$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$dir"/*_test.go 2>/dev/null)
	[ -n "$targets" ] || continue
	$go test "$@" -c -o bin/fuzz/test "$package" || exit 1
	for target in $targets; do
		echo "fuzz $package $target"
		if output=$(run_target "$package" "$dir" "$target" 2>&1) || only_timed_out "$output"; then
			continue
		fi
		print_failure "$dir" "$output"
		failed="$failed $target"
	done
done <<END
$list
END

if [ -n "$failed" ]; then
	echo "failed:$failed"
	exit 1
fi
