package preflight

import (
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/disktest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// startGuard returns the guard of a new process.
func startGuard(dir, bootID string) *CrashGuard {
	g := NewCrashGuard(errorlog.NewFuncLogger(errorlog.Emerg, func(errorlog.Level, uint64, string) {}), nil)
	g.open(dir, bootID)
	return g
}

func TestOnlyDeathDuringLoadIsCrash(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name     string
		after    func(*CrashGuard)
		nextBoot string
		want     error
	}{
		{name: "killed", after: func(*CrashGuard) {}, nextBoot: "boot", want: ErrCrashed},
		{name: "killed afterwards", after: (*CrashGuard).EndLoad, nextBoot: "boot"},
		{name: "stopped", after: (*CrashGuard).Close, nextBoot: "boot"},
		{name: "stopped before the load", after: func(g *CrashGuard) { g.Close(); g.BeginLoad("v", "") }, nextBoot: "boot"},
		{name: "power loss", after: func(*CrashGuard) {}, nextBoot: "another"},
	}
	for _, tt := range tests {
		dir := t.TempDir()
		g := startGuard(dir, "boot")
		g.BeginLoad("v", "")
		tt.after(g)
		for _, boot := range []string{tt.nextBoot, "later"} {
			g = startGuard(dir, boot)
			if got := g.Check("v"); got != tt.want || g.Check("other") != nil {
				t.Errorf("%s, boot %s: got %v, want %v", tt.name, boot, got, tt.want)
			}
		}
		g.RetryAll()
		if left, _ := os.ReadDir(dir); len(left) > 0 || g.Check("v") != nil {
			t.Errorf("%s: a retry leaves %v", tt.name, left)
		}
	}
}

func TestBootIsThatOfHost(t *testing.T) {
	t.Parallel()
	simhost.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		machine := simhost.NewNetwork(t, netip.MustParsePrefix("10.0.0.0/24")).AddMachine()
		start := func() *CrashGuard {
			g := NewCrashGuard(errorlog.NewFuncLogger(errorlog.Emerg, func(errorlog.Level, uint64, string) {}), nil)
			g.Host = machine.NewProcess().Host()
			g.Open(dir)
			return g
		}
		start().BeginLoad("killed", "")
		start().BeginLoad("power loss", "")
		machine.ChangeBootID()
		if g := start(); g.Check("killed") == nil || g.Check("power loss") != nil {
			t.Errorf("after a kill: %v; after a power loss: %v", g.Check("killed"), g.Check("power loss"))
		}
	})
}

func TestForcedRolloutDoesNotRepeatItsOwnCrash(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startGuard(dir, "boot").BeginLoad("v", "first")
	g := startGuard(dir, "boot")
	g.Retry("v", "first")
	if g.Check("v") == nil {
		t.Error("the rollout that crashed the node may load the version again")
	}
	g.Retry("v", "second")
	if err := startGuard(dir, "boot").Check("v"); err != nil {
		t.Errorf("after a retry by another rollout: %v", err)
	}
}

func TestHungDiskDoesNotBlockLoad(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		g := startGuard(dir, "boot")
		var disk disktest.Disk
		g.Host = disk.Host()
		repair := disk.Hang()
		start := time.Now()
		g.BeginLoad("v", "")
		g.EndLoad()
		if elapsed := time.Since(start); elapsed != 2*markerTimeout {
			t.Errorf("the load was delayed by %v", elapsed)
		}
		repair()
		<-g.lastWrite
		if err := startGuard(dir, "boot").Check("v"); err != nil {
			t.Errorf("after the disk has recovered: %v", err)
		}
	})
}
