package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestClusterReportsOutOfSyncNodes checks that the other nodes report a live but out-of-sync node with the reason, and
// that it accepts no clients. A node that lost its data directory rejoins under its name once its old member is
// removed.
func TestClusterReportsOutOfSyncNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.startWithApps("")
	one, n := c.nodes[0], c.nodes[2]
	n.quit()
	former := n.secret
	n.secret = filepath.Join(c.dir, "other")
	c.keygen(n.secret)
	n.writeConf()
	n.launch()
	n.awaitRejected("it has another cluster secret")
	c.await("another node names it", func() error {
		s, err := one.client().Status(t.Context())
		if err != nil || len(s.Cluster.Straying) != 1 || s.Cluster.Straying[0] != "n3: it has another cluster secret" {
			return fmt.Errorf("%+v, %w", s.Cluster, err)
		}
		return nil
	})
	members, err := one.client().Members(t.Context())
	if err != nil || len(members) != 3 || members[2].Trouble != "it has another cluster secret" || members[1].Trouble != "" {
		t.Errorf("%+v, %v", members, err)
	}

	n.quit()
	n.secret = former
	n.writeConf()
	if err := os.RemoveAll(n.path("data")); err != nil {
		t.Fatal(err)
	}
	n.launch()
	n.awaitRejected(`the name "n3" is that of another node`)
	one.cli("cluster", "remove", "n3")
	n.awaitServing()
	members, err = one.client().Members(t.Context())
	if err != nil || len(members) != 3 || !members[2].Alive {
		t.Errorf("it takes clients, and another node lists %+v, %v", members, err)
	}
	c.awaitFormed()
	if lines := one.log(); strings.Contains(lines, "not encrypted with a key") {
		t.Errorf("joining is told as a refusal:\n%s", lines)
	}

	n.quit()
	one.cli("cluster", "keys", "rotate", "secret")
	c.await("another secret", func() error { return checkLogged("another secret is in use", one) })
	n.launch() // with the old secret, which the others still accept from it
	n.awaitRejected("it has another cluster secret")
	c.await("another node names the secret", func() error {
		members, err := one.client().Members(t.Context())
		if err != nil || len(members) != 3 || !strings.Contains(members[2].Trouble, "it has another cluster secret") {
			return fmt.Errorf("%+v, %w", members, err)
		}
		return nil
	})
}
