// Package resolvconf reads the system's name servers.
package resolvconf

import (
	"os"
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
