package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startConstrainedCluster starts a cluster whose nodes have little memory and few file descriptors.
func startConstrainedCluster(t *testing.T) *scenarioEnv {
	t.Helper()
	d := &scenarioEnv{Cluster: harness.NewCluster(t, 3)}
	script := filepath.Join(d.Dir, "starved")
	text := fmt.Sprintf("#!/bin/sh\nulimit -n 400\nGOMEMLIMIT=40MiB exec %s \"$@\"\n", d.Binary)
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	d.Binary = script
	return d
}

// checkExhaustion exhausts a resource on one node while clients use all nodes. Every client must be served, writes must
// keep committing, and the node must catch up soon afterwards.
func (d *scenarioEnv) checkExhaustion(what string, begin func() (end func())) {
	d.T.Helper()
	visitors := d.LoginClients(9)
	visitors.RunDuring(d.Cluster, func() {
		end := begin()
		for over := time.Now().Add(2 * time.Second); time.Now().Before(over); {
			d.addAndRemoveServer(d.Nodes[0])
			d.checkServes(d.Nodes[2])
		}
		end()
		d.checkRecovers()
	})
	if d.T.Failed() {
		d.T.Fatal("without ", what)
	}
}

// TestClusterOverload checks that one of three nodes keeps working when its clients use up its file descriptors or much
// of its memory.
func TestClusterOverload(t *testing.T) {
	testtier.Timed(t)
	d := startConstrainedCluster(t)
	d.StartWithApps("upstream many { zone many 1m; server 127.0.0.1:1; }")
	n := d.Nodes[2]
	for _, o := range machineOverloads() {
		if o.name == "descriptors, silent clients" || o.name == "memory" {
			if o.files == 0 {
				o.peers = 200 // leaves some descriptors free
			}
			d.checkExhaustion(o.name, func() func() { return o.start(&site{Process: n.Process, t: t, plain: n.Addr}) })
		}
	}
}

// TestClusterFullDisk checks that one of three nodes with a full disk serves clients without taking part in Raft, and
// recovers.
func TestClusterFullDisk(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	d := startConstrainedCluster(t)
	n := d.Nodes[2]
	data := n.Path("data")
	err := os.Mkdir(data, 0o700)
	if err == nil {
		err = syscall.Mount("none", data, "tmpfs", 0, "size=80m,mode=700")
	}
	program.SkipIfDenied(t, "to mount a disk", err)
	t.Cleanup(func() { syscall.Unmount(data, 0) }) //nolint:errcheck // the directory cannot be removed then, which fails the test
	d.StartWithApps("upstream many { zone many 1m; server 127.0.0.1:1; }")
	d.checkExhaustion("disk space", func() func() {
		all, err := os.Create(filepath.Join(data, "all"))
		if err != nil {
			t.Fatal(err)
		}
		fill := func(size int64, problem, cause string) {
			if err := syscall.Fallocate(int(all.Fd()), 0, 0, size); err != nil {
				t.Fatal(err)
			}
			d.AwaitProblem(problem, cause, d.Nodes...)
		}
		fill(30<<20, "low_disk_space/n3", "less than 64 MiB free")
		fill(70<<20, "raft_stopped/n3", "the disk is almost full")
		d.Await("the end of its part", func() error { return harness.CheckLogged("Raft failed on this node", n) })
		return func() {
			all.Close()
			os.Remove(all.Name())
		}
	})
	d.AwaitHealthy()
	if text := n.Log(); !strings.Contains(text, "the disk is almost full") {
		t.Errorf("the log does not give the reason:\n%s", text)
	}
}
