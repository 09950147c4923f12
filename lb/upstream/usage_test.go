package upstream

import (
	"testing"

	"github.com/weir-lb/weir/lb/idle"
)

const usedAddr = "10.0.0.1:80"

// beginRequest picks a peer, and returns the function that ends the request at a time.
func beginRequest(t *testing.T, u *Upstream) (end func(now int64)) {
	t.Helper()
	pool := u.Pool()
	a := &PickArgs{Now: 1}
	if _, err := pool.Pick(a); err != nil {
		t.Fatal(err)
	}
	return func(now int64) { pool.Release(a, AttemptOutcome{Now: now, Status: 101}) }
}

func expectUse(t *testing.T, table *Table, now int64, want idle.Use) {
	t.Helper()
	if uses := table.Uses("u", now); len(uses) != 1 || uses[usedAddr] != want {
		t.Errorf("the uses are %v, want %v for %s", uses, want, usedAddr)
	}
}

func TestUseOfAnAddressOutlivesItsPeer(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Table){
		"unchanged":        func(*Table) {},
		"removed server":   func(table *Table) { commitLines(t, table, "10.0.0.2:80") },
		"new route":        func(table *Table) { commitLines(t, table, usedAddr+" route=a") },
		"removed upstream": func(table *Table) { commit(t, table, Config{Key: "other", AllowNoServers: true}) },
	} {
		t.Log(name)
		now := int64(10)
		table := &Table{Now: func() int64 { return now }}
		end := beginRequest(t, commitLines(t, table, usedAddr))
		change(table)
		expectUse(t, table, 50, idle.Use{InFlight: 1})
		end(100)
		now = 110
		commitLines(t, table, "10.0.0.3:80")
		commitLines(t, table, usedAddr)
		expectUse(t, table, 130, idle.Use{Age: 30})
	}
}

func TestLastUseSurvivesResetAndUpgrade(t *testing.T) {
	t.Parallel()
	var before, after Table
	u := commitLines(t, &before, usedAddr, "10.0.0.2:80")
	beginRequest(t, u)(100)
	u.Pool().ResetStatistics()
	commitLines(t, &after, usedAddr, "10.0.0.2:80").Load(u.Save(1000), 1120)
	expectUse(t, &after, 10, idle.Use{Age: 30})
	after.RecordUses("u", idle.Uses{usedAddr: {Age: 5}}, 20)
	expectUse(t, &after, 22, idle.Use{Age: 7})
}
