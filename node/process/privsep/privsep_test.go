package privsep

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/process/fdpass"
)

// testPrivsep runs the privileged side in the test process and records its warnings.
type testPrivsep struct {
	*Client
	file  string // the configuration
	dir   string
	warns []string
	ended chan error
}

// newTestPrivsep starts a server for the user "nobody". DIR in the configuration stands for a directory owned by
// root.
func newTestPrivsep(t *testing.T, text string) *testPrivsep {
	t.Helper()
	program.RequireRoot(t)
	dir, err := os.MkdirTemp("", "weir") // Unix socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	k := &testPrivsep{dir: dir, ended: make(chan error, 1), file: filepath.Join(dir, "weir.conf")}
	k.configure(t, text)
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "end")
		ends[i], err = fdpass.FileConn(f)
		if err != nil {
			t.Fatal(err)
		}
	}
	log := errorlog.NewFuncLogger(errorlog.Warn, func(_ errorlog.Level, _ uint64, text string) { k.warns = append(k.warns, text) })
	k.Client = &Client{log: log, exited: make(chan struct{}), conn: ends[0]}
	o := Options{
		LoadConfig: k.load, MakeDefaultDirs: func(*config.Config) error { return nil },
		OpenErrorLog: func(list []config.ErrorLog) (*errorlog.Logger, error) {
			return errorlog.NewOutputSet(errorlog.Options{Stderr: io.Discard}).Open([]errorlog.Target{{Level: errorlog.Error, Path: list[0].Path}})
		},
	}
	go func() {
		k.ended <- serve(o, ends[1])
		ends[1].Close()
		close(k.exited)
	}()
	t.Cleanup(func() { k.conn.Close(); <-k.exited })
	if _, err := k.LoadConfig(k.load); err != nil {
		t.Fatal(err)
	}
	return k
}

func (k *testPrivsep) load(readFile func(string) ([]byte, error), glob func(string) ([]string, error)) (*config.Config, error) {
	return config.Load(config.Options{File: k.file, StateDir: k.dir, DefaultPort: 80, ReadFile: readFile, Glob: glob})
}

// readTestFile returns the contents of a file, or "(missing)".
func readTestFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return "(missing)"
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// configure writes a configuration with text in its http block.
func (k *testPrivsep) configure(t *testing.T, text string) {
	t.Helper()
	text = "user nobody;\npid DIR/weir.pid;\nerror_log DIR/error.log;\nhttp { access_log off; " +
		"client_body_temp_path DIR/body; proxy_temp_path DIR/proxy;\n" + text + "\n}\n"
	if err := os.WriteFile(k.file, []byte(strings.ReplaceAll(text, "DIR", k.dir)), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (k *testPrivsep) path(name string) string { return filepath.Join(k.dir, name) }

// requestFile sends a request for an item of the newest configuration, as the serving process does after a permission
// error.
func (k *testPrivsep) requestFile(op uint32, name string) ([]byte, *os.File, error) {
	return k.requestConfiguredFile(errors.New("not named"), op, k.path(name))
}

// The serving process cannot name a file: a request has a fixed size and no text.
func TestPrivsepRequestHasNoPath(t *testing.T) {
	t.Parallel()
	if n := binary.Size(privRequest{}); n < 0 || n > 32 {
		t.Errorf("a request has %d bytes", n)
	}
	for i := range reflect.TypeFor[privRequest]().NumField() {
		f := reflect.TypeFor[privRequest]().Field(i)
		if kind := f.Type.Kind(); kind != reflect.Uint32 && f.Name != "Address" {
			t.Errorf("%s is a %s", f.Name, kind)
		}
	}
}

// The privileged process opens a configured key, log and socket, and nothing else.
func TestPrivsepOpensOnlyConfiguredItems(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "server { listen unix:DIR/socket; access_log DIR/access.log; ssl_certificate_key DIR/key; }")
	for name, text := range map[string]string{"key": "secret", "other": "not named"} {
		if err := os.WriteFile(k.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if text, _, err := k.requestFile(opReadFile, "key"); string(text) != "secret" || err != nil {
		t.Errorf("key: %q, %v", text, err)
	}
	if _, _, err := k.requestFile(opReadFile, "other"); err == nil || err.Error() != "not named" {
		t.Errorf("another file: %v", err)
	}
	_, log, err := k.requestFile(opOpenLog, "access.log")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.WriteString("line\n"); err != nil || readTestFile(t, k.path("access.log")) != "line\n" {
		t.Errorf("log: %v", err)
	}
	log.Close()
	_, f, err := k.requestConfiguredResource(nil, func(inv *privilegedResources) (privRequest, bool) {
		s := &listen.AddressSpec{UnixPath: k.path("socket")}
		item, named := inv.findListen(s)
		return bindRequest(item, s), named
	})
	if info, failed := os.Lstat(k.path("socket")); err != nil || failed != nil || info.Mode().Type() != os.ModeSocket {
		t.Errorf("socket: %v, %v", err, failed)
	}
	f.Close()
	for name, e := range map[string]privRequest{
		"beyond the list":      {Op: opReadFile, Load: 1, Item: 100},
		"a log to be read":     {Op: opReadFile, Load: 1, Item: 0},
		"a key to be written":  {Op: opOpenLog, Load: 1, Item: uint32(len(k.loadedConfigs[0].resources.files) - 1)},
		"beyond the addresses": {Op: opBind, Load: 1, Item: 100},
		"no such operation":    {Op: 100, Load: 1},
		"no configuration":     {Op: opReadFile, Load: 7},
	} {
		if _, f, err := k.call(e); err == nil || f != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A new configuration can be loaded while the old one is active. Files that only the old one names are removed on
// commit.
func TestPrivsepReload(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "server { listen unix:DIR/a; }")
	bind := func(name string) error {
		_, f, err := k.requestConfiguredResource(errors.New("not named"), func(inv *privilegedResources) (privRequest, bool) {
			s := &listen.AddressSpec{UnixPath: k.path(name)}
			item, named := inv.findListen(s)
			return bindRequest(item, s), named
		})
		if err == nil {
			f.Close()
		}
		return err
	}
	if _, err := k.sendOpForNewestConfig(opWritePID); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bind("a"), k.MarkConfigActive()); err != nil {
		t.Fatal(err)
	}
	k.configure(t, "server { listen unix:DIR/b; } }\nhttp {")
	if _, err := k.LoadConfig(k.load); err == nil || !strings.Contains(err.Error(), `duplicate`) {
		t.Errorf("got %v, want an error about the duplicate block", err)
	}
	k.configure(t, "server { listen unix:DIR/b; }")
	if _, err := k.LoadConfig(k.load); err != nil {
		t.Fatal(err)
	}
	if err := bind("b"); err != nil {
		t.Error(err)
	}
	there := func() string {
		list := ""
		for _, name := range []string{"a", "b", "weir.pid"} {
			if _, err := os.Lstat(k.path(name)); err == nil {
				list += name + " "
			}
		}
		return list
	}
	if got := there(); got != "a b weir.pid " {
		t.Errorf("files before the commit: %s", got)
	}
	if err := k.MarkConfigActive(); err != nil {
		t.Error(err)
	}
	if got := there(); got != "b weir.pid " {
		t.Errorf("files after the commit: %s", got)
	}
	if err := k.Close(); err != nil || <-k.ended != nil {
		t.Error(err)
	}
	if got := there(); got != "" {
		t.Errorf("files after exit: %s", got)
	}
	if got := readTestFile(t, k.path("error.log")); got != "(missing)" {
		t.Errorf("a clean exit logged: %s", got)
	}
}

// A reload does not change the virtual IPs, even if the connection is reopened after a failed upgrade.
func TestPrivsepKeepsInitialVIPs(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	var list []config.VirtualIP
	for i, addresses := range []string{"address 192.0.2.1/32 dev lo; address 192.0.2.2/32 dev lo;", "address 192.0.2.2/32 dev lo;"} {
		text := "user nobody; pid " + k.path("weir.pid") +
			"; cluster { name shop; node lb1; listen 127.0.0.1; data data; secret secret; " + addresses + " } http {}"
		if err := os.WriteFile(k.file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := k.LoadConfig(k.load)
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			list = cfg.Cluster.Addresses
		}
		m, err := k.VIPHolder(host.Host{}, list)
		if err != nil {
			t.Fatal(err)
		}
		states, err := m.Hold(0, vip.InMajority)
		if len(states) != len(list) || err != nil {
			t.Errorf("%s: %d addresses, %v", addresses, len(states), err)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// The privileged process blocks new clients on a socket of the serving process.
func TestPrivsepFence(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // MPTCP has no socket filters
	l, err := plain.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	dial := func(timeout time.Duration) error {
		c, err := net.DialTimeout("tcp", l.Addr().String(), timeout)
		if err == nil {
			c.Close()
		}
		return err
	}
	if err := dial(time.Minute); err != nil {
		t.Fatal(err)
	}
	_, _, err = k.roundTrip(privRequest{Op: opBlockNewConns}, "", socket)
	program.SkipIfDenied(t, "filter packets", err)
	if dial(100*time.Millisecond) == nil { // the SYN is dropped
		t.Error("the blocked socket accepted a connection")
	}
	if _, _, err := k.roundTrip(privRequest{Op: opBlockNewConns}, "", nil); err == nil {
		t.Error("a request without a socket succeeded")
	}
}

func TestPrivsepLogsWorkerCrash(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	if err := k.MarkConfigActive(); err != nil {
		t.Fatal(err)
	}
	if _, err := k.sendOpForNewestConfig(opWritePID); err != nil {
		t.Fatal(err)
	}
	k.conn.Close()
	if err := <-k.ended; err != nil {
		t.Error(err)
	}
	if got := readTestFile(t, k.path("weir.pid")); got != "(missing)" {
		t.Errorf("pid file: %s", got)
	}
	got := readTestFile(t, k.path("error.log"))
	if !strings.Contains(got, fmt.Sprintf("[alert] %d#%[1]d: serving process %d was killed or crashed", os.Getpid(), os.Getppid())) {
		t.Errorf("error log: %s", got)
	}
}

// The read blocks on a named pipe for passwords.
func TestPrivsepExitsDuringBlockedRead(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "server { ssl_password_file DIR/pipe; }")
	if err := syscall.Mkfifo(k.path("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	waits := make(chan error, 1)
	go func() {
		_, _, err := k.requestFile(opReadFile, "pipe")
		waits <- err
	}()
	if err := k.Close(); err != nil || <-k.ended != nil {
		t.Error(err)
	}
	if err := <-waits; err == nil {
		t.Error("reading the empty pipe succeeded")
	}
}

// Directories get the right owner, regardless of the previous one.
func TestPrivsepCreatesDirs(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "proxy_cache_path DIR/cache keys_zone=a:1m;")
	if err := errors.Join(os.MkdirAll(k.path("cache/a/b"), 0o700), os.Chown(k.path("body"), 1, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := k.LoadConfig(k.load); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"body", "proxy", "cache", "cache/a/b"} {
		if info, err := os.Stat(k.path(name)); err != nil || ownerOf(info) != nobody {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Older versions started as root created the parent of the temporary directories for root only.
func TestAllowTraversal(t *testing.T) {
	t.Parallel()
	program.RequireRoot(t)
	dir := filepath.Join(t.TempDir(), "weir")
	if err := MakePrivateDir(filepath.Join(dir, "proxy_temp")); err != nil {
		t.Fatal(err)
	}
	a := &WorkerAccount{uid: nobody, gid: nobody}
	for _, before := range []os.FileMode{0o755, 0o700} {
		if before == 0o700 {
			if err := os.Chmod(dir, before); err != nil {
				t.Fatal(err)
			}
		}
		if err := a.makeDirSearchable(dir); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&^0o044 != 0o711 {
			t.Errorf("%v, %v", info.Mode(), err)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "proxy_temp")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("temporary directory: %v, %v", info, err)
	}
}

// The worker user can write a directory and links configured paths in it to files that it may not access.
func TestPrivsepRejectsRedirectedPaths(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "server { ssl_certificate DIR/theirs/soft; ssl_certificate_key DIR/theirs/hard; "+
		"ssl_crl DIR/theirs/inside; ssl_password_file DIR/theirs/root; access_log DIR/theirs/log; }")
	theirs := k.path("theirs")
	secret := k.path("secret")
	if err := errors.Join(os.Mkdir(theirs, 0o755), os.WriteFile(secret, []byte("secret"), 0o600), os.WriteFile(k.path("theirs/root"), []byte("fine"), 0o600),
		os.Symlink(secret, k.path("theirs/soft")), os.Link(secret, k.path("theirs/hard")), os.Symlink("root", k.path("theirs/inside")),
		os.Symlink(secret, k.path("theirs/log")), os.Chown(theirs, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"soft": "", "hard": "", "inside": "fine", "root": "fine"} {
		text, _, err := k.requestFile(opReadFile, "theirs/"+name)
		if string(text) != want || (want == "" && !errors.Is(err, fs.ErrPermission)) {
			t.Errorf("%s: %q, %v", name, text, err)
		}
	}
	if _, _, err := k.requestFile(opOpenLog, "theirs/log"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("redirected log: %v", err)
	}
	if len(k.warns) != 3 || !strings.Contains(k.warns[0], `user "nobody" can write to "`+theirs+`"`) {
		t.Errorf("warnings: %q", k.warns)
	}
	if got := readTestFile(t, secret); got != "secret" {
		t.Errorf("the secret is %q now", got)
	}
}

// nobody is the ID of that user and its group.
const nobody = 65534

// Symbolic links are followed as long as only root controls the path.
func TestUntrustedDir(t *testing.T) {
	program.RequireRoot(t)
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, mode := range map[string]os.FileMode{
		"root":       0o755,
		"theirs":     0o755,
		"open":       0o777,
		"sticky":     0o777 | os.ModeSticky,
		"group":      0o775,
		"theirs/sub": 0o755,
		"sticky/sub": 0o755,
	} {
		must(errors.Join(os.MkdirAll(path(name), 0o755), os.Chmod(path(name), mode)))
	}
	must(errors.Join(os.Chown(path("theirs"), nobody, nobody), os.Chown(path("group"), 0, nobody)))
	must(errors.Join(os.Symlink("../theirs/x", path("root/there")), os.Symlink(path("root"), path("root/again")), os.Symlink("loop", path("root/loop"))))
	a := &WorkerAccount{name: "nobody", uid: nobody, gid: nobody, groups: []int{nobody}}
	for name, want := range map[string]string{
		"root/key":              "",
		"root/again/../root/no": "",
		"root/missing/log":      "",
		"theirs/key":            "theirs key",
		"theirs/sub/key":        "theirs sub/key",
		"root/there":            "theirs x",
		"open/sub/key":          "open sub/key",
		"group/key":             "group key",
		"sticky/new":            "sticky new",
		"sticky/sub/key":        "", // only root can remove root's directory
	} {
		untrusted, rest, err := a.findWorkerWritableParent(path(name))
		got := ""
		if untrusted != "" {
			got = strings.TrimPrefix(untrusted, dir+"/") + " " + rest
		}
		if got != want || err != nil {
			t.Errorf("%s: %q, want %q, %v", name, got, want, err)
		}
	}
	if _, _, err := a.findWorkerWritableParent(path("root/loop")); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a loop: %v", err)
	}
	t.Chdir(path("theirs"))
	if untrusted, rest, err := a.findWorkerWritableParent("key"); untrusted != path("theirs") || rest != "key" || err != nil {
		t.Errorf("relative path: got %q, %q, %v", untrusted, rest, err)
	}
}

// Without a privileged process, operations run locally and return the system's errors.
func TestWithoutPrivsep(t *testing.T) {
	t.Parallel()
	var k *Client
	dir := t.TempDir()
	if _, err := k.ReadFile(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if f, err := k.OpenLog(filepath.Join(dir, "log")); err != nil || f.Close() != nil {
		t.Error(err)
	}
	if _, err := k.Bind(&listen.AddressSpec{UnixPath: filepath.Join(dir, "no", "socket")}); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if err := errors.Join(k.MarkConfigActive(), k.RemovePID(filepath.Join(dir, "pid"))); err != nil {
		t.Error(err)
	}
	if k.Done() != nil {
		t.Error("Done of a nil Client is not nil")
	}
}

// Reading from a snapshot yields the same contents and errors.
func TestConfigSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"weir.conf": "http { include " + dir + "/*.inc; include x[; }", "a.inc": "server { listen 1; }", "b.inc": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{"weir.conf", "none.conf", "a.inc"} {
		of := newConfigSnapshot(1, os.ReadFile)
		o := config.Options{File: filepath.Join(dir, file), ReadFile: of.readFile, Glob: of.glob}
		_, want := config.Load(o)
		text, err := of.encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeConfigSnapshot(text)
		if err != nil {
			t.Fatal(err)
		}
		o.ReadFile = again.readFile
		o.Glob = again.glob
		if _, got := config.Load(o); want == nil || got == nil || got.Error() != want.Error() {
			t.Errorf("%s: %v, want %v", file, got, want)
		}
	}
}
