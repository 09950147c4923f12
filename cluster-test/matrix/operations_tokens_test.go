package matrix

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

func tokenOperations() []*operation {
	return []*operation{
		{name: "token-create", covers: []string{"POST /tokens"}, prepare: prepareTokenCreation},
		{name: "token-revoke", covers: []string{"DELETE /tokens/{name}"}, prepare: prepareTokenRevocation},
	}
}

func prepareTokenCreation(c *cluster, _ *node) change {
	name := c.unique("created") + ".token"
	observe := func(n *node) string {
		if n.isFrozen() {
			return errFrozen.Error()
		}
		r := n.runUnrecorded("token", "list")
		switch {
		case r.exitCode != 0:
			return r.output
		case strings.Contains(r.output, name):
			return "listed"
		}
		return "absent"
	}
	return change{run: command("token", "create", name, "--role", "viewer"), observe: observe, before: "absent", after: "listed"}
}

func prepareTokenRevocation(c *cluster, via *node) change {
	const apiPort = 8310
	api := fmt.Sprintf("server { listen %d; location /api { api tokens=on; } }", apiPort)
	if !slices.Contains(c.site.blocks, api) {
		c.mustApply(func(s *site) { s.blocks = append(s.blocks, api) })
	}
	name := c.unique("revoked")
	token := regexp.MustCompile(`weir_\w+`).FindString(c.mustRun(via, "token", "create", name, "--role", "viewer"))
	observe := func(n *node) string {
		if n.isFrozen() {
			return errFrozen.Error()
		}
		r, err := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%v:%d/api/weir/2/access", n.ip, apiPort), nil)
		if err != nil {
			return err.Error()
		}
		r.Header.Set("Authorization", "Bearer "+token)
		response, err := c.client.Do(r)
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		return response.Status
	}
	return change{run: command("token", "revoke", name), observe: observe, before: "200 OK", after: "401 Unauthorized"}
}
