package management

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// standaloneEnv is a weir process with a data directory and no cluster. It stores a certificate and runtime changes.
type standaloneEnv struct {
	*cliNode
	tlsAddr     string
	certificate testCertificate // the one stored last
	servers     []string        // those added so far
}

func newStandaloneEnv(t *testing.T) *standaloneEnv {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir") // short, because socket paths are limited
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	e := &standaloneEnv{tlsAddr: harness.FreeAddress(t), cliNode: &cliNode{
		t: t, program: testbuild.Weir(t), dir: dir, conf: filepath.Join(dir, "weir.conf"), addr: harness.FreeAddress(t),
		client: &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{DisableKeepAlives: true}},
	}}
	conf := program.KeepRoot() + fmt.Sprintf(`error_log %[1]s/log info; pid %[1]s/pid; data %[1]s/data; events {} http { access_log off;
		upstream app { zone app 64k; server %[2]s; }
		server { listen %[3]s; listen %[4]s ssl; ssl_certificate managed:shop; location / { proxy_pass http://app; } } }`,
		dir, harness.StartNamedBackend(t, "one"), e.addr, e.tlsAddr)
	e.must(os.WriteFile(e.conf, []byte(conf), 0o644), os.Mkdir(e.dataPath(""), 0o700))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(process.LastLines(filepath.Join(dir, "log"), 30))
		}
	})
	return e
}

func (e *standaloneEnv) must(errs ...error) {
	e.t.Helper()
	if err := errors.Join(errs...); err != nil {
		e.t.Fatal(err)
	}
}

func (e *standaloneEnv) dataPath(name string) string { return filepath.Join(e.dir, "data", name) }

func (e *standaloneEnv) kill() { e.Stop(syscall.SIGKILL, harness.Timeout) }

func (e *standaloneEnv) await(check func() error) {
	e.t.Helper()
	e.must(e.AwaitReady(e.t.Context(), harness.Timeout, check))
}

// awaitStatus waits until the health summary contains text.
func (e *standaloneEnv) awaitStatus(text string) {
	e.t.Helper()
	e.await(func() error {
		out, _ := e.run("status") // the exit code is not 0 if there is a problem
		return harness.ContainsAll(out, text)
	})
}

// change stores a new certificate and adds a server, as soon as the node accepts changes.
func (e *standaloneEnv) change() {
	e.t.Helper()
	e.certificate = newTestCertificate(e.t, fmt.Sprintf("v%d.test", len(e.servers)))
	e.await(func() error {
		_, err := e.run("cert", "add", "shop", e.certificate.chainFile, e.certificate.keyFile)
		return err
	})
	server := fmt.Sprintf("127.0.0.1:%d", 1001+len(e.servers))
	e.mustRun("upstream", "add", "app", server, "down")
	e.servers = append(e.servers, server)
}

// checkServes checks that the node proxies, and has every acknowledged change.
func (e *standaloneEnv) checkServes() {
	e.t.Helper()
	e.await(func() error { return e.certificate.checkServedAt(e.tlsAddr) })
	e.await(func() error { return harness.ContainsAll(e.mustRun("upstream", "list", "app"), e.servers...) })
	if got := e.sampleBackends(2); got != "one" {
		e.t.Errorf("answered by %q", got)
	}
}

// checkRecovers checks that the node accepts changes again, and keeps them through a crash.
func (e *standaloneEnv) checkRecovers() {
	e.t.Helper()
	e.change()
	e.checkServes()
	e.kill()
	e.start()
	e.checkServes()
	e.awaitStatus("standalone: healthy")
}

// restartCleanly leaves the last known good state up to date, runs f, and starts the node again.
func (e *standaloneEnv) restartCleanly(f func()) {
	e.t.Helper()
	e.Stop(syscall.SIGTERM, harness.Timeout)
	f()
	e.start()
}

// mountDisk puts the data directory on a disk of 80 MB.
func (e *standaloneEnv) mountDisk() {
	program.RequireRoot(e.t)
	program.SkipIfDenied(e.t, "to mount a disk", syscall.Mount("none", e.dataPath(""), "tmpfs", 0, "size=80m,mode=700"))
	e.t.Cleanup(func() { e.must(syscall.Unmount(e.dataPath(""), syscall.MNT_DETACH)) })
}

// fillDisk leaves the given number of bytes free.
func (e *standaloneEnv) fillDisk(free int64) {
	e.t.Helper()
	filler, err := os.Create(e.dataPath("filler"))
	e.must(err)
	e.must(harness.WaitFor(e.t.Context(), func() error { // a running node may use some of the space first
		var disk syscall.Statfs_t
		e.must(syscall.Statfs(e.dataPath(""), &disk))
		return syscall.Fallocate(int(filler.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-free)
	}), filler.Close())
}

func (e *standaloneEnv) emptyDisk() { e.must(os.Remove(e.dataPath("filler"))) }

func (e *standaloneEnv) remountDisk(flags uintptr) {
	e.must(syscall.Mount("none", e.dataPath(""), "tmpfs", syscall.MS_REMOUNT|flags, ""))
}

// crashBeforeStateIsSaved kills the node, and leaves its changes only in the Raft log.
func (e *standaloneEnv) crashBeforeStateIsSaved() {
	e.kill()
	e.must(os.RemoveAll(e.dataPath("state")))
}

// checkWorksWithoutDisk checks a node that has started on a disk that it cannot write.
func (e *standaloneEnv) checkWorksWithoutDisk(reason string) {
	e.t.Helper()
	e.checkServes()
	e.awaitStatus(reason)
	e.mustRun("-s", "reload")
	e.mustRun("backup", filepath.Join(e.t.TempDir(), "backup"))
	e.mustRun("upgrade", "--watch", "100ms")
	p, err := process.Adopt("weir", filepath.Join(e.dir, "output"), harness.ReadPIDFile(filepath.Join(e.dir, "pid")))
	e.must(err)
	e.t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	e.Process = p
	e.checkServes()
}

// failSyncs makes the node's fsync calls fail or hang, until a change has failed for that reason.
func (e *standaloneEnv) failSyncs(fault, reason string) {
	output := filepath.Join(e.dir, "strace.output")
	strace, err := process.Start(process.Options{
		Name: "strace", Program: program.Require(e.t, "strace"), LogFile: output,
		Args: []string{"-f", "-p", fmt.Sprint(e.PID()), "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:" + fault},
	})
	e.must(err)
	defer strace.Stop(syscall.SIGTERM, harness.Timeout)
	e.must(strace.AwaitReady(e.t.Context(), harness.Timeout, func() error { return harness.ContainsAll(process.LastLines(output, 1000), "attached") }))
	if _, err := e.run("upstream", "add", "app", "127.0.0.1:999", "down"); err == nil {
		e.t.Error("a change was acknowledged although it is not on disk")
	}
	e.await(func() error { return harness.ContainsAll(process.LastLines(filepath.Join(e.dir, "log"), 100), reason) })
	e.awaitStatus("Raft is stopped")
	e.checkServes()
}

func TestStandaloneDiskFaults(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, inject := range map[string]func(*standaloneEnv){
		"nearly full": func(e *standaloneEnv) {
			e.restartCleanly(func() { e.fillDisk(48 << 20) })
			e.awaitStatus("low on disk space")
			e.change()
			e.emptyDisk()
		},
		"fills while running": func(e *standaloneEnv) {
			e.fillDisk(0)
			e.awaitStatus("the disk is almost full")
			e.checkServes()
			e.emptyDisk()
		},
		"full at start": func(e *standaloneEnv) {
			e.crashBeforeStateIsSaved()
			e.fillDisk(0)
			e.start()
			e.checkWorksWithoutDisk("the disk is almost full")
			e.emptyDisk()
		},
		"full at start without an identity": func(e *standaloneEnv) {
			e.crashBeforeStateIsSaved()
			e.must(os.Truncate(e.dataPath("node.json"), 0))
			e.fillDisk(0)
			e.start()
			e.checkWorksWithoutDisk("the disk is almost full")
			e.emptyDisk()
		},
		"read-only at start": func(e *standaloneEnv) {
			e.crashBeforeStateIsSaved()
			e.remountDisk(syscall.MS_RDONLY)
			e.start()
			e.checkWorksWithoutDisk("read-only file system")
			e.remountDisk(0)
		},
		"turns read-only": func(e *standaloneEnv) { e.failSyncs("error=EROFS", "read-only file system") },
		"hangs":           func(e *standaloneEnv) { e.failSyncs("delay_enter=60s", "disk operation timed out") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newStandaloneEnv(t)
			e.mountDisk()
			e.start()
			e.change()
			inject(e)
			e.checkRecovers()
		})
	}
}

func TestStandaloneDamagedFiles(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	damages := map[string]func(path string) error{
		"missing": os.RemoveAll,
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"garbage": func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte("garbage "), 4096), 0o600) },
	}
	for _, file := range []string{"node.json", "node.lock", "raft/raft.db", "state/lkg.bin", "state/history.json"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			e := newStandaloneEnv(t)
			e.start()
			e.change()
			for name, damage := range damages {
				t.Log(name)
				e.restartCleanly(func() { e.must(damage(e.dataPath(file))) })
				e.checkServes()
				e.checkRecovers()
			}
		})
	}
}
