#!/bin/sh
# Usage: fast-packages.sh PACKAGE...
#
# Lists the packages in their order, except those of cluster-test that have few or no fast tests and take long to link.
slow='aging|animation|apishape|bench|compare|e2e/ingress|machines|packaging|requestcost|scenarios|search'

${GO:-go} list -e -find "$@" | grep -v -E "/cluster-test/($slow)\$"
