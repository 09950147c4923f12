package node

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/feature/servers"
)

func (s *testCluster) backedUpConf(i int) string {
	return fmt.Sprintf(`keyval_zone zone=shared:64k timeout=1h sync; keyval_zone zone=local:64k state=%[1]s/local%[2]d.json;
		upstream app { zone app 64k; server 127.0.0.1:1; server 127.0.0.1:2; server 127.0.0.1:3; }
		upstream stored { zone stored 64k; state %[1]s/stored%[2]d; }`, s.dir, i)
}

// runtimeState describes what a backup must preserve.
func (s *testCluster) runtimeState(t *testing.T, i int, n *testNode) string {
	t.Helper()
	c := s.client(i)
	c.LinearizableReads = true
	list, err := c.Upstreams(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for _, u := range list {
		for _, server := range u.Servers {
			fmt.Fprintln(&text, u.Name, server.Server, server.Args(), server.AdminState, server.Peers[0].State)
		}
	}
	fmt.Fprintln(&text, n.syncer.Balancer.Keyvals()["shared"].SortedEntries())
	return text.String()
}

func (s *testCluster) history(t *testing.T, i int) (list []string) {
	t.Helper()
	changes, err := s.client(i).RecentChanges(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		if c.Action != "restore" {
			list = append(list, fmt.Sprint(c.Time, c.Actor, c.Action, c.Upstream, c.Server, c.Reason))
		}
	}
	return list
}

func mustSucceed[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// TestBackupAndRestore backs up a single node, rolls it back, and restores the backup into a new cluster.
func TestBackupAndRestore(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newAdminTestCluster(t)
	if err := os.WriteFile(s.dir+"/stored9", []byte("server 127.0.0.1:7;\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := s.startNode(t, 9, s.standaloneConf(9, s.backedUpConf(9), ""))
	c := s.client(9)
	ctx := t.Context()
	ok := mustSucceed[admin.Result](t)
	keyvals := func(method, zone, body string) {
		t.Helper()
		if status, text := n.api(t, method, "9/http/keyvals/"+zone, body); status/100 != 2 {
			t.Fatal(status, text)
		}
	}
	c.Reason = "test"
	weight := 3
	ok(c.AddServer(ctx, "app", servers.AddServerRequest{Server: "127.0.0.1:6"}))
	ok(c.AddServer(ctx, "app", servers.AddServerRequest{Server: "127.0.0.1:5"}))
	ok(c.EditServer(ctx, "app", "127.0.0.1:1", servers.ServerEdit{Parameters: servers.Parameters{Weight: &weight}}))
	ok(c.RemoveServer(ctx, "app", "127.0.0.1:2"))
	s.setState(t, 9, "app", "127.0.0.1:3", "down")
	keyvals("POST", "shared", `{"a":"1"}`)
	keyvals("POST", "local", `{"b":"2"}`)
	eventually(t, "a sticky key", func() bool { return len(n.cluster.State().KeyRing(state.StickyKeyRing)) > 0 })
	want := s.runtimeState(t, 9, n)
	history := s.history(t, 9)
	key := n.cluster.State().KeyRing(state.StickyKeyRing)[0]
	file := mustSucceed[[]byte](t)(c.Backup(ctx, false))

	ok(c.RemoveServer(ctx, "app", "127.0.0.1:6"))
	ok(c.AddServer(ctx, "app", servers.AddServerRequest{Server: "127.0.0.1:8"}))
	s.setState(t, 9, "app", "127.0.0.1:3", "up")
	keyvals("PATCH", "shared", `{"a":"changed"}`)
	keyvals("POST", "local", `{"c":"3"}`)
	changed := s.runtimeState(t, 9, n)
	if _, err := c.Restore(ctx, file[:len(file)/2], false); !strings.Contains(failureText(err), "truncated") || s.runtimeState(t, 9, n) != changed {
		t.Errorf("a truncated backup: %v", err)
	}
	done := mustSucceed[backup.RestoreResult](t)(c.Restore(ctx, file, false))
	if _, local := n.api(t, "GET", "9/http/keyvals/local", ""); s.runtimeState(t, 9, n) != want || local != `{"b":"2"}` {
		t.Errorf("after the rollback:\n%s%s\nwant\n%s", s.runtimeState(t, 9, n), local, want)
	}
	mustSucceed[backup.RestoreResult](t)(c.Restore(ctx, []byte(readTestFile(t, done.Previous)), false))
	if got := s.runtimeState(t, 9, n); got != changed {
		t.Errorf("after restoring the previous state:\n%swant\n%s", got, changed)
	}
	n.stop(t)

	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		nodes[i] = s.startNode(t, i, s.conf(i, 3, s.backedUpConf(i)))
	}
	eventually(t, "three members", func() bool {
		return nodes[1].nodeTableSize() == 3 && nodes[2].nodeTableSize() == 3 && nodes[3].nodeTableSize() == 3
	})
	for range 2 { // the second time changes nothing
		mustSucceed[backup.RestoreResult](t)(s.client(2).Restore(ctx, file, false))
	}
	for i, n := range nodes {
		if got := s.runtimeState(t, i, n); got != want {
			t.Errorf("node %d:\n%swant\n%s", i, got, want)
		}
		if got := s.history(t, i); !slices.Equal(got, history) {
			t.Errorf("node %d has the history\n%q\nwant\n%q", i, got, history)
		}
		if !slices.ContainsFunc(n.cluster.State().KeyRing(state.StickyKeyRing), func(k state.Key) bool { return bytes.Equal(k.Secret, key.Secret) }) {
			t.Errorf("node %d lacks the sticky key", i)
		}
	}
	changes := mustSucceed[[]servers.ServerChangeRecord](t)(s.client(1).RecentChanges(ctx))
	at := slices.IndexFunc(changes, func(c servers.ServerChangeRecord) bool { return c.Action == "remove" })
	ok(s.client(1).Undo(ctx, strconv.FormatUint(changes[at].Index, 10)))
	if got := s.states(t, 1, "app"); !strings.Contains(got, "127.0.0.1:2=up") {
		t.Errorf("after undoing a restored change: %s", got)
	}

	for _, n := range nodes {
		n.stop(t)
	}
	n = s.startNode(t, 2, s.conf(2, 3, s.backedUpConf(2)))
	if got := n.syncer.Balancer.Keyvals()["local"].SortedEntries(); !slices.Equal(got, []keyval.Entry{{Key: "b", Value: "2"}}) {
		t.Errorf("the zone without sync after a restart: %v", got)
	}
	if _, err := s.client(2).Backup(ctx, false); !strings.HasPrefix(failureText(err), "NoQuorum") {
		t.Errorf("a backup without a quorum: %v", err)
	}
	if file, err := s.client(2).Backup(ctx, true); err != nil || !bytes.Contains(file, []byte(`"stale":true`)) || !bytes.Contains(file, []byte("127.0.0.1:6")) {
		t.Errorf("a forced backup without a quorum: %s, %v", file, err)
	}
}
