package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

func TestFailingDiskDelaysNothingAndCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, true)
		n := c.nodes[0]
		if err := os.Remove(n.dataDir); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		n.Record(action("process.reload", "n1"))
		if problems := n.Problems(); time.Since(start) > 0 || len(problems) != 1 || problems[0].Kind != KindNotSaved {
			t.Errorf("waited %v; problems: %v", time.Since(start), problems)
		}
		var handover bytes.Buffer
		next := newTestCluster(t, 1, false).nodes[0]
		if n.WriteHandover(&handover) != nil || next.LoadHandover(handover.Bytes()) != nil {
			t.Fatal("the handover has failed")
		}
		next.check("ci process.reload n1 succeeded")

		if err := os.Mkdir(n.dataDir, 0o700); err != nil {
			t.Fatal(err)
		}
		await(t, "the repair", func() bool { return len(n.Problems()) == 0 })
		n.stop()
		c.start()
		n.check("ci process.reload n1 succeeded")
	})
}

func TestLateNodeFetchesMoreThanOneMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, false)
		c.nodes[1].isCutOff.Store(true)
		const count = 300
		for i := range count {
			a := action("cache.purge", fmt.Sprint(i))
			a.Reason = strings.Repeat("<", 500)
			c.nodes[0].Record(a)
		}
		c.nodes[1].isCutOff.Store(false)
		if got := len(c.nodes[1].entries("")); got != count {
			t.Errorf("got %d entries, want %d", got, count)
		}
	})
}

func TestRetryOnAnyNodeIsOneEntry(t *testing.T) {
	unknown := admin.Errorf(admin.OutcomeUnknown, "no response")
	noQuorum := admin.Errorf(admin.NoQuorum, "no quorum")
	for want, attempts := range map[string][][]error{
		"succeeded": {{nil, nil}, {unknown, nil}, {noQuorum, nil}, {nil, noQuorum}},
		"unknown":   {{unknown, noQuorum}, {noQuorum, unknown}},
		"failed":    {{noQuorum, noQuorum}},
	} {
		for _, errs := range attempts {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 2, false)
				a := action("server.add", "app")
				a.RequestID = admin.NewRequestID()
				for i, err := range errs {
					a.Err = err
					c.nodes[i].Record(a)
				}
				c.nodes[0].check("ci server.add app " + want)
			})
		}
	}
}

func TestReusedRequestIDHidesNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, false).nodes[0]
		id := admin.NewRequestID()
		for i, target := range []string{"a", "b", "b"} {
			a := action("certificate.put", target)
			a.RequestID = id
			a.Time = time.Now().Add([]time.Duration{0, time.Second, time.Hour}[i])
			n.Record(a)
		}
		n.check("ci certificate.put a succeeded", "ci certificate.put b succeeded", "ci certificate.put b succeeded")
	})
}

func TestOtherNodesCompleteTheEntriesOfALostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, false)
		leave := action("cluster.leave", "n1")
		apply := action("config.apply", "")
		for _, a := range []*admin.Action{&leave, &apply} {
			a.RequestID = admin.NewRequestID()
			a.InProgress = true
			c.nodes[0].Record(*a)
		}
		c.nodes[1].check("ci cluster.leave n1 unknown", "ci config.apply unknown")
		c.nodes[0].isRemoved.Store(true)
		c.committed.Store(leave.RequestID, true)
		c.results.Store(apply.RequestID, admin.ActionResult{Target: "version 2", Failure: "rolled back"})
		if list := c.nodes[1].entries("cluster"); list[0].Outcome != admin.Succeeded || list[0].InProgress {
			t.Errorf("got %+v", list)
		}
		if list := c.nodes[1].entries("config"); list[0].Outcome != admin.Failed || list[0].Target != "version 2" {
			t.Errorf("got %+v", list)
		}
	})
}

func TestAbandonedActionEndsAsUnknown(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	a := action("process.upgrade", "n1")
	a.RequestID = admin.NewRequestID()
	a.Time = time.Now().Add(-resolveWindow - time.Minute)
	a.InProgress = true
	n.Record(a)
	if e := n.entries("")[0]; e.InProgress || e.Outcome != admin.Unknown {
		t.Errorf("got %+v", e)
	}
}

func TestFloodFlushesOnlyItsOwnGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, false)
		n := c.nodes[0]
		n.Record(action("config.apply", "version 1"))
		const refusals = 1000
		for i := range refusals {
			a := action("config.apply", fmt.Sprint(i))
			a.Caller = admin.Caller{Rejection: admin.Errorf(admin.Unauthorized, "unknown token")}
			n.Record(a)
		}
		counted := 0
		c.nodes[1].catchUp(t.Context())
		list, _ := c.nodes[1].find(&Filter{Outcome: admin.Refused, Limit: maxLimit}, admin.RoleViewer)
		for _, e := range list {
			counted += max(e.Count, 1)
		}
		if pushes := c.nodes[1].pushes.Load(); counted != refusals || len(list) != maxDistinctRefusals+1 || pushes > int64(len(list))+1 {
			t.Errorf("%d entries for %d refusals, in %d messages", len(list), counted, pushes)
		}

		c.nodes[1].isCutOff.Store(true)
		for i := range MaxEntriesPerGroup + 1 {
			n.Record(action("keyval.set", fmt.Sprint(i)))
		}
		keyvals := n.entries("keyval")
		if len(keyvals) != MaxEntriesPerGroup || keyvals[len(keyvals)-1].Target != "1" {
			t.Errorf("%d keyval entries", len(keyvals))
		}
		if kept, _ := n.find(&Filter{Action: "config", Outcome: admin.Succeeded, Limit: 1}, admin.RoleViewer); len(kept) != 1 {
			t.Error("the change of the configuration was flushed")
		}
	})
}

func TestRestoreOnlyAddsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := newTestCluster(t, 1, false).nodes[0]
		old.Record(action("token.create", "before"))
		backup := jsonLine(old.Export(t.Context()))
		c := newTestCluster(t, 2, false)
		later := action("token.create", "after")
		later.Time = time.Now().Add(time.Second)
		c.nodes[0].Record(later)
		forged := bytes.ReplaceAll(jsonLine(c.nodes[0].Export(t.Context())), []byte("after"), []byte("forged"))
		for _, text := range [][]byte{backup, backup, forged} {
			var archive Archive
			if json.Unmarshal(text, &archive) != nil || !c.nodes[0].Import(t.Context(), &archive) {
				t.Fatal("the backup was not imported")
			}
		}
		c.nodes[0].isCutOff.Store(true)
		c.nodes[1].check("ci token.create before succeeded", "ci token.create after succeeded")
	})
}

func FuzzJournal(f *testing.F) {
	f.Add(encodeRecords([]*record{{Entry: Entry{ID: "a", Target: "\x1b[2J"}, Group: "config", Sequence: 1}}))
	f.Add([]byte("\ufeffweir audit 1\r\nnull\r\n{}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		list, _ := decodeRecords(text)
		for _, r := range list {
			if !r.normalize() {
				continue
			}
			line := jsonLine(r)
			again, err := decodeRecords(line)
			if err != nil || len(again) != 1 || !again[0].normalize() || again[0].fingerprint != r.fingerprint {
				t.Fatalf("%s does not survive a round trip: %v", line, err)
			}
			if admin.ValidatePrintable("target", r.Target, maxTextLen) != nil {
				t.Fatalf("target %q", r.Target)
			}
		}
	})
}
