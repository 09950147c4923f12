package node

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

	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/address"
)

// kept is a keeper in this process, with what it said.
type kept struct {
	*keeper
	opts  Options
	dir   string
	warns []string
	ended chan error
}

// newKept starts a keeper that works for nobody, with a configuration in which DIR
// is a folder of root.
func newKept(t *testing.T, text string) *kept {
	t.Helper()
	program.Root(t)
	dir, err := os.MkdirTemp("", "weir") // paths of unix sockets are short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	k := &kept{dir: dir, ended: make(chan error, 1), opts: Options{File: filepath.Join(dir, "weir.conf"), ErrorLog: StderrLog, Stderr: io.Discard, OwnProcess: true}}
	k.configure(t, text)
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "end")
		if ends[i], err = unixConn(f); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	log := errorlog.NewFunc(errorlog.Warn, func(_ errorlog.Level, _ uint64, text string) { k.warns = append(k.warns, text) })
	k.keeper = &keeper{log: log, gone: make(chan struct{}), conn: ends[0]}
	o := k.opts
	go func() {
		k.ended <- Keep(o, ends[1])
		ends[1].Close()
		close(k.gone)
	}()
	if err := k.opts.validate(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.conn.Close(); <-k.gone })
	if _, err := k.load(&k.opts); err != nil {
		t.Fatal(err)
	}
	return k
}

// configure writes the configuration: directives of http.
func (k *kept) configure(t *testing.T, text string) {
	t.Helper()
	text = "user nobody;\npid DIR/weir.pid;\nerror_log DIR/error.log;\nhttp { access_log off; client_body_temp_path DIR/body; proxy_temp_path DIR/proxy;\n" + text + "\n}\n"
	if err := os.WriteFile(k.opts.File, []byte(strings.ReplaceAll(text, "DIR", k.dir)), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (k *kept) path(name string) string { return filepath.Join(k.dir, name) }

// asks has the keeper do one thing that the newest configuration names, as the
// serving process does when the system has refused it.
func (k *kept) asks(verb uint32, name string) ([]byte, *os.File, error) {
	return k.find(errors.New("not named"), func(n *inventory) (keeperRequest, bool) {
		item, named := n.items[fileItem{k.path(name), verb == verbLog}]
		return keeperRequest{Verb: verb, Item: item}, named
	})
}

// TestErrandHasNoPath: the serving process cannot name a file. What it says is of
// fixed size, and nothing in it is text.
func TestErrandHasNoPath(t *testing.T) {
	t.Parallel()
	if n := binary.Size(keeperRequest{}); n < 0 || n > 32 {
		t.Errorf("a request has %d bytes", n)
	}
	for i := range reflect.TypeFor[keeperRequest]().NumField() {
		f := reflect.TypeFor[keeperRequest]().Field(i)
		if kind := f.Type.Kind(); kind != reflect.Uint32 && f.Name != "Address" {
			t.Errorf("%s is a %s", f.Name, kind)
		}
	}
}

// TestKeeperOpensWhatIsNamed: a key, a log and a socket, and nothing else.
func TestKeeperOpensWhatIsNamed(t *testing.T) {
	t.Parallel()
	k := newKept(t, "server { listen unix:DIR/socket; access_log DIR/access.log; ssl_certificate_key DIR/key; }")
	for name, text := range map[string]string{"key": "secret", "other": "not named"} {
		if err := os.WriteFile(k.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if text, _, err := k.asks(verbRead, "key"); string(text) != "secret" || err != nil {
		t.Errorf("key: %q, %v", text, err)
	}
	if _, _, err := k.asks(verbRead, "other"); err == nil || err.Error() != "not named" {
		t.Errorf("another file: %v", err)
	}
	_, log, err := k.asks(verbLog, "access.log")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.WriteString("line\n"); err != nil || read(t, k.path("access.log")) != "line\n" {
		t.Errorf("log: %v", err)
	}
	log.Close()
	_, f, err := k.find(nil, func(n *inventory) (keeperRequest, bool) {
		s := &listen.Spec{Path: k.path("socket")}
		item, named := n.socket(s)
		return bindRequest(item, s), named
	})
	if info, failed := os.Lstat(k.path("socket")); err != nil || failed != nil || info.Mode().Type() != os.ModeSocket {
		t.Errorf("socket: %v, %v", err, failed)
	}
	f.Close()
	for name, e := range map[string]keeperRequest{
		"beyond the list":      {Verb: verbRead, Load: 1, Item: 100},
		"a log to be read":     {Verb: verbRead, Load: 1, Item: 0},
		"a key to be written":  {Verb: verbLog, Load: 1, Item: uint32(len(k.loads[0].named.uses) - 1)},
		"beyond the addresses": {Verb: verbBind, Load: 1, Item: 100},
		"no such verb":         {Verb: 100, Load: 1},
		"no configuration":     {Verb: verbRead, Load: 7},
	} {
		if _, f, err := k.ask(e); err == nil || f != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestKeeperTakesTheNewConfiguration: a new one may be read while the one before
// serves; what only that one named is gone once the new one is in force.
func TestKeeperTakesTheNewConfiguration(t *testing.T) {
	t.Parallel()
	k := newKept(t, "server { listen unix:DIR/a; }")
	bind := func(name string) error {
		_, f, err := k.find(errors.New("not named"), func(n *inventory) (keeperRequest, bool) {
			s := &listen.Spec{Path: k.path(name)}
			item, named := n.socket(s)
			return bindRequest(item, s), named
		})
		if err == nil {
			f.Close()
		}
		return err
	}
	if _, err := k.newest(verbPID); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bind("a"), k.keep()); err != nil {
		t.Fatal(err)
	}
	k.configure(t, "server { listen unix:DIR/b; } }\nhttp {")
	if _, err := k.load(&k.opts); err == nil || !strings.Contains(err.Error(), `duplicate`) {
		t.Errorf("the fault is told as %v", err)
	}
	k.configure(t, "server { listen unix:DIR/b; }")
	if _, err := k.load(&k.opts); err != nil {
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
		t.Errorf("before it is in force: %s", got)
	}
	if err := k.keep(); err != nil {
		t.Error(err)
	}
	if got := there(); got != "b weir.pid " {
		t.Errorf("in force: %s", got)
	}
	if err := k.finish(); err != nil || <-k.ended != nil {
		t.Error(err)
	}
	if got := there(); got != "" {
		t.Errorf("after the end: %s", got)
	}
	if got := read(t, k.path("error.log")); got != "(missing)" {
		t.Errorf("a clean end is told of: %s", got)
	}
}

// TestKeeperHoldsAddressesOfTheStart: a reload changes none of the cluster's, and the process may ask for them anew, when its successor
// has failed.
func TestKeeperHoldsAddressesOfTheStart(t *testing.T) {
	t.Parallel()
	k := newKept(t, "")
	var list []config.VirtualAddress
	for i, addresses := range []string{"address 192.0.2.1/32 dev lo; address 192.0.2.2/32 dev lo;", "address 192.0.2.2/32 dev lo;"} {
		text := "user nobody; pid " + k.path("weir.pid") + "; cluster { name shop; node lb1; listen 127.0.0.1; data data; secret secret; " + addresses + " } http {}"
		if err := os.WriteFile(k.opts.File, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := k.load(&k.opts)
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			list = cfg.Cluster.Addresses
		}
		m, err := k.machine(list)
		if err != nil {
			t.Fatal(err)
		}
		states, err := m.Hold(0, address.InMajority)
		if len(states) != len(list) || err != nil {
			t.Errorf("%s: %d addresses, %v", addresses, len(states), err)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestKeeperFences: it keeps new clients off a socket that the serving process has.
func TestKeeperFences(t *testing.T) {
	t.Parallel()
	k := newKept(t, "")
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // which has no filters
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
	dial := func() error {
		c, err := net.DialTimeout("tcp", l.Addr().String(), 300*time.Millisecond)
		if err == nil {
			c.Close()
		}
		return err
	}
	if err := dial(); err != nil {
		t.Fatal(err)
	}
	_, _, err = k.say(keeperRequest{Verb: verbFence}, "", socket)
	program.Permitted(t, "filter packets", err)
	if dial() == nil {
		t.Error("somebody has come")
	}
	if _, _, err := k.say(keeperRequest{Verb: verbFence}, "", nil); err == nil {
		t.Error("a question without a socket was answered")
	}
}

// TestKeeperTellsOfACrash: the process that served has ended without a word.
func TestKeeperTellsOfACrash(t *testing.T) {
	t.Parallel()
	k := newKept(t, "")
	if err := k.keep(); err != nil {
		t.Fatal(err)
	}
	if _, err := k.newest(verbPID); err != nil {
		t.Fatal(err)
	}
	k.conn.Close()
	if err := <-k.ended; err != nil {
		t.Error(err)
	}
	if got := read(t, k.path("weir.pid")); got != "(missing)" {
		t.Errorf("pid file: %s", got)
	}
	if got := read(t, k.path("error.log")); !strings.Contains(got, fmt.Sprintf("[alert] %d#%[1]d: process %d, which served, was killed or has crashed", os.Getpid(), os.Getppid())) {
		t.Errorf("error log: %s", got)
	}
}

// TestKeeperEndsWhileItWaits: for the writer of a named pipe with passwords.
func TestKeeperEndsWhileItWaits(t *testing.T) {
	t.Parallel()
	k := newKept(t, "server { ssl_password_file DIR/pipe; }")
	if err := syscall.Mkfifo(k.path("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	waits := make(chan error, 1)
	go func() {
		_, _, err := k.asks(verbRead, "pipe")
		waits <- err
	}()
	if err := k.finish(); err != nil || <-k.ended != nil {
		t.Error(err)
	}
	if err := <-waits; err == nil {
		t.Error("it has read what nobody has written")
	}
}

// TestKeeperMakesFolders: whoever used them before.
func TestKeeperMakesFolders(t *testing.T) {
	t.Parallel()
	k := newKept(t, "proxy_cache_path DIR/cache keys_zone=a:1m;")
	if err := errors.Join(os.MkdirAll(k.path("cache/a/b"), 0o700), os.Chown(k.path("body"), 1, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := k.load(&k.opts); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"body", "proxy", "cache", "cache/a/b"} {
		if info, err := os.Stat(k.path(name)); err != nil || ownerOf(info) != nobody {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestLetPass: the folder above those of temporary files, as earlier programs made
// it when they were started as root.
func TestLetPass(t *testing.T) {
	t.Parallel()
	program.Root(t)
	dir := filepath.Join(t.TempDir(), "weir")
	if err := makePrivate(filepath.Join(dir, "proxy_temp")); err != nil {
		t.Fatal(err)
	}
	a := &account{uid: nobody, gid: nobody}
	for _, before := range []os.FileMode{0o755, 0o700} {
		if before == 0o700 {
			if err := os.Chmod(dir, before); err != nil {
				t.Fatal(err)
			}
		}
		if err := a.letPass(dir); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm()&^0o044 != 0o711 {
			t.Errorf("%v, %v", info.Mode(), err)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "proxy_temp")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the folder of temporary files: %v, %v", info, err)
	}
}

// TestKeeperIsNotLedAstray: who serves may write a folder, and has what the
// configuration names there lead to what it may not read or write.
func TestKeeperIsNotLedAstray(t *testing.T) {
	t.Parallel()
	k := newKept(t, "server { ssl_certificate DIR/theirs/soft; ssl_certificate_key DIR/theirs/hard; ssl_crl DIR/theirs/inside; ssl_password_file DIR/theirs/root; access_log DIR/theirs/log; }")
	theirs, secret := k.path("theirs"), k.path("secret")
	if err := errors.Join(os.Mkdir(theirs, 0o755), os.WriteFile(secret, []byte("secret"), 0o600), os.WriteFile(k.path("theirs/root"), []byte("fine"), 0o600),
		os.Symlink(secret, k.path("theirs/soft")), os.Link(secret, k.path("theirs/hard")), os.Symlink("root", k.path("theirs/inside")),
		os.Symlink(secret, k.path("theirs/log")), os.Chown(theirs, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"soft": "", "hard": "", "inside": "fine", "root": "fine"} {
		text, _, err := k.asks(verbRead, "theirs/"+name)
		if string(text) != want || want == "" && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: %q, %v", name, text, err)
		}
	}
	if _, _, err := k.asks(verbLog, "theirs/log"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a log that leads elsewhere: %v", err)
	}
	if len(k.warns) != 3 || !strings.Contains(k.warns[0], `user "nobody" may write "`+theirs+`"`) {
		t.Errorf("the reasons: %q", k.warns)
	}
	if got := read(t, secret); got != "secret" {
		t.Errorf("the secret is %q now", got)
	}
}

// nobody is the number of that user and its group.
const nobody = 65534

// TestConfine: up to where only root decides, a path leads over links.
func TestConfine(t *testing.T) {
	t.Parallel()
	program.Root(t)
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, mode := range map[string]os.FileMode{"root": 0o755, "theirs": 0o755, "open": 0o777, "sticky": 0o777 | os.ModeSticky, "group": 0o775, "theirs/sub": 0o755, "sticky/sub": 0o755} {
		must(errors.Join(os.MkdirAll(path(name), 0o755), os.Chmod(path(name), mode)))
	}
	must(errors.Join(os.Chown(path("theirs"), nobody, nobody), os.Chown(path("group"), 0, nobody)))
	must(errors.Join(os.Symlink("../theirs/x", path("root/there")), os.Symlink(path("root"), path("root/again")), os.Symlink("loop", path("root/loop"))))
	a := &account{name: "nobody", uid: nobody, gid: nobody, groups: []int{nobody}}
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
		"sticky/sub/key":        "", // root's folder, which only root can take away
	} {
		folder, rest, err := a.confine(path(name))
		got := ""
		if folder != "" {
			got = strings.TrimPrefix(folder, dir+"/") + " " + rest
		}
		if got != want || err != nil {
			t.Errorf("%s: %q, want %q, %v", name, got, want, err)
		}
	}
	if _, _, err := a.confine(path("root/loop")); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a loop: %v", err)
	}
}

// TestWithoutKeeper: an ordinary process does all by itself, and hears the system.
func TestWithoutKeeper(t *testing.T) {
	t.Parallel()
	var k *keeper
	dir := t.TempDir()
	if _, err := k.readFile(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if f, err := k.openLog(filepath.Join(dir, "log")); err != nil || f.Close() != nil {
		t.Error(err)
	}
	if _, err := k.bind(&listen.Spec{Path: filepath.Join(dir, "no", "socket")}); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if err := errors.Join(k.keep(), k.removePID(filepath.Join(dir, "pid"))); err != nil {
		t.Error(err)
	}
	if k.lost() != nil {
		t.Error("a keeper that there is not can be lost")
	}
}

// TestTranscript: what is read again is the same, with the same errors.
func TestTranscript(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"weir.conf": "http { include " + dir + "/*.inc; include x[; }", "a.inc": "server { listen 1; }", "b.inc": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{"weir.conf", "none.conf", "a.inc"} {
		of := &transcript{read: os.ReadFile}
		o := config.Options{File: filepath.Join(dir, file), ReadFile: of.readFile, Glob: of.glob}
		_, want := config.Load(o)
		text, err := of.encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeTranscript(text)
		if err != nil {
			t.Fatal(err)
		}
		o.ReadFile, o.Glob = again.readFile, again.glob
		if _, got := config.Load(o); want == nil || got == nil || got.Error() != want.Error() {
			t.Errorf("%s: %v, want %v", file, got, want)
		}
	}
}
