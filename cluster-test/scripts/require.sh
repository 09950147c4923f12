#!/bin/sh
# Usage: require.sh go|animation|site
#
# Fails with advice if Go is missing, or something else that the make target of that name needs.
fail() {
	echo "$1" >&2
	exit 1
}

case $1 in
go)
	[ -n "$(${GO:-go} env GOTOOLCHAIN 2>/dev/null)" ] ||
		fail 'Go is missing or too old: install Go 1.26 or newer from https://go.dev/dl/ and add its bin directory to PATH.'
	;;
animation)
	[ "$(id -u)" -eq 0 ] || fail 'make animation needs root, because it creates network namespaces for a virtual IP.'
	for program in ip nft nsenter; do
		command -v "$program" >/dev/null ||
			fail "$program is missing: on Debian or Ubuntu, run \"sudo apt install iproute2 nftables util-linux\"."
	done
	;;
site)
	mkdocs build --help 2>/dev/null | grep -q material ||
		fail 'MkDocs or its Material theme is missing: on Debian or Ubuntu, run "sudo apt install mkdocs-material".'
	;;
*)
	fail 'usage: require.sh go|animation|site'
	;;
esac
