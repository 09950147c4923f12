package matrix

import (
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func secretOperations() []*operation {
	return []*operation{
		{name: "secret-set", covers: []string{"PUT /secrets/{name}"}, prepare: prepareSecretChange, permanent: true},
		{name: "secret-remove", covers: []string{"DELETE /secrets/{name}"}, prepare: prepareSecretRemoval},
	}
}

// setSecretArgs returns the command that stores a value.
func (c *cluster) setSecretArgs(name, value string) []string {
	file := c.unique("value")
	harness.WriteTree(c.t, c.machines.dir(), map[string]string{file: value})
	return []string{"secret", "set", name, "--file", filepath.Join(c.machines.dir(), file)}
}

func prepareSecretChange(c *cluster, via *node) change {
	c.mustRun(via, c.setSecretArgs("marker", "old value")...)
	c.mustApply(func(s *site) { s.marker = "$secret_marker" })
	return change{
		run:     skippingImpaired(append(c.setSecretArgs("marker", "new value"), "--watch", "2s")...),
		observe: body("/version"),
		before:  "old value",
		after:   "new value",
	}
}

func prepareSecretRemoval(c *cluster, via *node) change {
	name := strings.ReplaceAll(c.unique("unused"), "-", "_")
	c.mustRun(via, c.setSecretArgs(name, "value")...)
	observe := func(n *node) string {
		switch list := n.runUnrecorded("secret", "list"); {
		case list.exitCode != 0:
			return list.output
		case strings.Contains(list.output, name+" "):
			return "stored"
		}
		return "removed"
	}
	return change{run: command("secret", "remove", name), observe: observe, before: "stored", after: "removed"}
}
