#!/bin/sh
# Usage: help.sh MAKEFILE
#
# Lists the targets whose line ends with "## Description", under the titles that lines "##@ Title" give. Wraps the descriptions.
exec awk -v width=96 '
/^##@ / {
	printf "%s%s\n", separator, substr($0, 5)
	separator = "\n"
}
/^[a-z0-9-]+:.*## / {
	label = "make " substr($0, 1, index($0, ":") - 1)
	count = split(substr($0, index($0, "## ") + 3), words, " ")
	line = words[1]
	for (i = 2; i <= count; i++) {
		if (length(line " " words[i]) <= width) {
			line = line " " words[i]
			continue
		}
		printf "  %-20s %s\n", label, line
		label = ""
		line = words[i]
	}
	printf "  %-20s %s\n", label, line
}' "$1"
