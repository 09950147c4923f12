package clustertest

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/node/control"
)

// firstVersion is the commit whose formats, on disk and between nodes, are version 1 of each: see docs/formats.md.
const firstVersion = "ff70aba"

// formerProgram is that of an earlier commit.
type formerProgram struct {
	once sync.Once
	err  error
}

var formerPrograms sync.Map // by commit

// buildFormer builds the program of the first version from the repository's history, and returns its path.
func buildFormer(t *testing.T) string {
	t.Helper()
	return buildCommit(t, firstVersion)
}

// buildCommit builds the program of a commit.
func buildCommit(t *testing.T, commit string) string {
	t.Helper()
	archive := program.History(t, top, commit)
	dir := filepath.Join(filepath.Dir(buildWeir(t)), commit) // which is removed with it
	known, _ := formerPrograms.LoadOrStore(commit, &formerProgram{})
	former := known.(*formerProgram)
	former.once.Do(func() {
		if former.err = unpack(bytes.NewReader(archive), dir); former.err != nil {
			return
		}
		build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-pgo=off", "-o", "weir", "./cmd/weir")
		build.Dir, build.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			former.err = fmt.Errorf("go build: %w: %s", err, out)
		}
	})
	if former.err != nil {
		t.Fatal(former.err)
	}
	return filepath.Join(dir, "weir")
}

// unpack writes the files of a tar archive into a folder.
func unpack(r io.Reader, dir string) error {
	files := tar.NewReader(r)
	for {
		h, err := files.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(filepath.Join(dir, h.Name), 0o700)
		case h.Typeflag == tar.TypeReg:
			var text []byte
			if text, err = io.ReadAll(files); err == nil {
				err = errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, h.Name)), 0o700), os.WriteFile(filepath.Join(dir, h.Name), text, 0o600))
			}
		}
		if err != nil {
			return err
		}
	}
}

// versions is a cluster whose nodes run one of two programs, and what was changed in it.
type versions struct {
	*cluster
	former, present string
	want            []string
}

// run starts a node with a program.
func (v *versions) run(n *clusterNode, program string) {
	v.t.Helper()
	v.program = program
	n.start()
	v.program = v.present
}

// change has a server added through each node that runs, and waits until all of them have what was ever added.
func (v *versions) change() {
	v.t.Helper()
	v.awaitFormed()
	for _, n := range v.running() {
		addr := fmt.Sprintf("127.0.0.1:%d", 1+len(v.want))
		if _, err := n.client().AddServer(v.t.Context(), "app", control.NewServer{Server: addr}); err != nil {
			v.t.Fatalf("through %s: %v", n.name, err)
		}
		v.want = append(v.want, addr)
		r, err := http.Get("http://" + n.addr) // which the former version must not mind to hear of
		if err != nil {
			v.t.Fatal(err)
		}
		r.Body.Close()
	}
	slices.Sort(v.want)
	for _, n := range v.running() {
		v.await("all changes on "+n.name, func() error { return n.holds(v.t.Context(), "app", v.want) })
	}
}

// lead has a node lead.
func (v *versions) lead(n *clusterNode) {
	v.t.Helper()
	v.await(n.name+" leads", func() error {
		leader := v.leader()
		if leader == n {
			return nil
		}
		_, err := leader.client().Transfer(v.t.Context())
		return errors.Join(errors.New("another leads"), err)
	})
}

// recover has a node go on alone, whose log is a snapshot then, and gives that to the others, which run programs.
func (v *versions) recover(leader *clusterNode, programs map[*clusterNode]string) {
	v.t.Helper()
	for n := range programs {
		n.kill()
	}
	v.await("no quorum", func() error {
		s, err := leader.client().Status(v.t.Context())
		if err == nil && s.Cluster.Leader == nil {
			_, err = leader.client().Recover(v.t.Context(), control.Recovery{Cluster: s.Cluster.ID})
			return err
		}
		return errors.Join(err, errors.New("somebody leads"))
	})
	v.change()
	for n, program := range programs {
		v.run(n, program)
	}
	v.change()
}

// TestTwoVersions: programs of two versions are one cluster, whichever leads, follows, sends a snapshot or gets one, and a
// node goes back to the former version with all it has.
func TestTwoVersions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	v := &versions{cluster: c, former: buildFormer(t), present: c.program}
	c.write("upstream app { zone app 64k; } limit_req_zone $request_method zone=all:32k rate=1000r/s sync; limit_req zone=all;")
	one, two, three := c.nodes[0], c.nodes[1], c.nodes[2]
	v.run(one, v.present)
	v.run(two, v.former)
	v.run(three, v.former)
	for _, leader := range []*clusterNode{one, two} {
		v.change()
		v.lead(leader)
		v.change()
	}
	v.recover(one, map[*clusterNode]string{two: v.former, three: v.present})
	v.lead(two)
	v.recover(two, map[*clusterNode]string{one: v.present, three: v.former})

	v.await("votes for all: the former version takes its own along", func() error {
		s, err := two.client().Status(t.Context())
		if err == nil && s.Cluster.Voters < len(c.nodes) {
			err = fmt.Errorf("%d voters", s.Cluster.Voters)
		}
		return err
	})
	for _, program := range []string{v.present, v.former} { // all forward, and all one step back
		for _, n := range c.nodes {
			n.quit()
			v.change()
			v.run(n, program)
			v.change()
		}
	}
	for _, n := range c.nodes {
		if log := n.log(); strings.Contains(log, "damaged") || strings.Contains(log, "unreadable") || strings.Contains(log, "malformed") || strings.Contains(log, "panic") {
			t.Errorf("%s says %s", n.name, log)
		}
	}
}
