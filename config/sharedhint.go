package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A "write" or "ports" line of shared_config replaces the default, so a hint spells out a line that keeps what is allowed now.

// writeHint returns how to allow the path that a directive names.
func (c *SharedConfig) writeHint(directive, path string) string {
	if namesDirectory := strings.HasSuffix(directive, "_path"); !namesDirectory {
		path = filepath.Dir(path)
	}
	dirs := append(slices.Clone(c.Write), filepath.Clean(path))
	for i, dir := range dirs {
		if strings.ContainsAny(dir, " \t\r\n;{}#\"'\\") {
			dirs[i] = strconv.Quote(dir)
		}
	}
	return `add its directory to "write" in the node's "shared_config" block: write ` + strings.Join(dirs, " ") + ";"
}

// portsHint returns how to allow a port.
func (c *SharedConfig) portsHint(port uint16) string {
	line := "ports"
	for _, r := range c.Ports {
		line += fmt.Sprint(" ", r.First)
		if r.Last != r.First {
			line += fmt.Sprint("-", r.Last)
		}
	}
	return fmt.Sprintf(`add it to "ports" in the node's "shared_config" block: %s %d;`, line, port)
}
