// Package resolvconf reads the system's name servers and search domains.
package resolvconf

import (
	"os"
	"strconv"
	"strings"
)

// SystemFile is where the system lists them.
const SystemFile = "/etc/resolv.conf"

// NameServers returns the name servers in a resolv.conf, as the resolver directive takes them. An unreadable file has none.
func NameServers(file string) (servers []string) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "nameserver" {
			if strings.Contains(words[1], ":") {
				words[1] = "[" + words[1] + "]"
			}
			servers = append(servers, words[1])
		}
	}
	return servers
}

// Search returns the search domains in a resolv.conf, and its option ndots.
func Search(file string) (domains []string, ndots int) {
	text, _ := os.ReadFile(file)
	ndots = 1
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(strings.ReplaceAll(line, ";", "#"), "#")
		switch words := strings.Fields(strings.ReplaceAll(line, ",", " ")); {
		case len(words) == 0:
		case words[0] == "search" || words[0] == "domain":
			domains = words[1:]
		case words[0] == "options":
			for _, option := range words[1:] {
				name, value, _ := strings.Cut(option, ":")
				if n, err := strconv.ParseUint(value, 10, 8); err == nil && name == "ndots" {
					ndots = int(n)
				}
			}
		}
	}
	return domains, ndots
}
