package clustering

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/internal/testing/controltest"
)

// describeServers returns the node's view of its run-time modifiable servers.
func describeServers(t *testing.T, client *controltest.Client) string {
	t.Helper()
	list, err := client.Upstreams(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	out := ""
	for _, u := range list {
		out += u.Name + ":"
		for _, s := range u.Servers {
			out += fmt.Sprintf(" %s %s", s.Source, s.Server)
			if s.Weight != nil {
				out += fmt.Sprintf(" weight=%d", *s.Weight)
			}
			if s.AdminState != nil {
				out += fmt.Sprintf(" %s by %s because of %s", s.AdminState.State, s.AdminState.Actor, s.AdminState.Reason)
			}
			out += ";"
		}
		out += "\n"
	}
	return out
}
