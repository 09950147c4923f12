#!/bin/sh
# Usage: tidy.sh
#
# Runs go mod tidy in both modules. It ignores go.work, so cluster-test needs a temporary replacement to find the main module.
go=${GO:-go}
module=github.com/weir-lb/weir

$go mod tidy || exit
cd cluster-test || exit
$go mod edit -replace "$module=.." || exit
$go mod tidy
status=$?
$go mod edit -dropreplace "$module" -droprequire "$module"
exit $status
