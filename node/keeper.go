package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// keeper is the serving process's end of its keeper, the process that has kept
// the rights of the start (keep.go). Whoever serves tries everything by itself
// first; where the system refuses it, and there is a keeper, that one is asked. A
// nil keeper refuses as the system did, so that both ways are one.
type keeper struct {
	log  *errorlog.Logger
	gone chan struct{} // closed when the process has ended

	failed error // how it ended; to be read when it has

	mu    sync.Mutex
	conn  *net.UnixConn
	loads []loaded // the newest last, the one in force first
}

// loaded is a configuration that the keeper knows, and where in it things are.
type loaded struct {
	number uint32
	named  *inventory
}

// keeperFD is where a keeper finds the connection to the serving process.
const keeperFD = 3

// KeeperConn gives a process that is started as a keeper its connection.
func KeeperConn() (*net.UnixConn, error) {
	f := os.NewFile(keeperFD, "keeper")
	if f == nil {
		return nil, os.ErrInvalid
	}
	defer f.Close()
	return unixConn(f)
}

func unixConn(f *os.File) (*net.UnixConn, error) {
	c, err := net.FileConn(f) // on a duplicate
	if err != nil {
		return nil, err
	}
	if u, ok := c.(*net.UnixConn); ok {
		return u, nil
	}
	return nil, errors.Join(errors.New("the connection is no unix socket"), c.Close())
}

// startKeeper starts a keeper.
func startKeeper(command func() (*exec.Cmd, error), log *errorlog.Logger) (*keeper, error) {
	if command == nil {
		return nil, errors.New(`a configuration with "user" needs one`)
	}
	cmd, err := command()
	if err != nil {
		return nil, err
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "keeper"), os.NewFile(uintptr(fds[1]), "node")
	defer ours.Close()
	defer theirs.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	// Signals to the process group of the node are not meant for it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	k := &keeper{log: log, gone: make(chan struct{})}
	if k.conn, err = unixConn(ours); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, k.conn.Close())
	}
	go func() {
		defer close(k.gone)
		k.failed = cmd.Wait()
	}()
	return k, nil
}

// lost tells when the keeper has ended.
func (k *keeper) lost() <-chan struct{} {
	if k == nil {
		return nil
	}
	return k.gone
}

// ask has the keeper do a request. What it refuses, and why, is logged.
func (k *keeper) ask(e keeperRequest) ([]byte, *os.File, error) {
	text, f, err := k.say(e, "", nil)
	if kept, told := errors.AsType[*keptError](err); told && kept.reason != "" {
		k.log.Logf(errorlog.Warn, 0, "%s", kept.reason)
	}
	return text, f, err
}

// say sends a request, with the text that may follow it or the socket that may come with it, and returns the answer.
func (k *keeper) say(e keeperRequest, text string, socket *os.File) ([]byte, *os.File, error) {
	b, err := binary.Append(nil, binary.LittleEndian, e)
	if err != nil {
		return nil, nil, err
	}
	if socket != nil {
		err = sendWith(k.conn, b, socket)
	} else {
		_, err = k.conn.Write(append(b, text...))
	}
	if err != nil {
		return nil, nil, errKeeperGone
	}
	answer, f, err := readAnswer(k.conn)
	if _, told := errors.AsType[*keptError](err); err != nil && !told {
		err = errKeeperGone
	}
	return answer, f, err
}

// load reads the configuration by the keeper.
func (k *keeper) load(o *Options) (*config.Config, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	text, _, err := k.ask(keeperRequest{Verb: verbLoad})
	if err != nil {
		return nil, fmt.Errorf("the keeper does not read the configuration: %w", err)
	}
	t, err := decodeTranscript(text)
	if err != nil {
		return nil, fmt.Errorf("reading the configuration: %w", err)
	}
	for _, why := range t.Why {
		k.log.Logf(errorlog.Warn, 0, "%s", why)
	}
	cfg, err := o.loadFrom(t.readFile, t.glob)
	if err != nil {
		return nil, err
	}
	k.loads = append(k.loads[:min(len(k.loads), 1)], loaded{t.Load, takeInventory(cfg)})
	return cfg, nil
}

// helps tells whether there is a keeper that may do what the system has refused.
func (k *keeper) helps(err error) bool { return k != nil && errors.Is(err, fs.ErrPermission) }

// find has the keeper do a request about one thing that a configuration names. If
// none names it, the error of the own attempt stays.
func (k *keeper) find(own error, which func(*inventory) (keeperRequest, bool)) ([]byte, *os.File, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := len(k.loads) - 1; i >= 0; i-- {
		if e, named := which(k.loads[i].named); named {
			e.Load = k.loads[i].number
			return k.ask(e)
		}
	}
	return nil, nil, own
}

// readFile reads a file that the configuration names, or any that the process may
// read.
func (k *keeper) readFile(name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	if !k.helps(err) {
		return text, err
	}
	text, _, err = k.find(err, func(n *inventory) (keeperRequest, bool) {
		item, named := n.items[fileItem{name, false}]
		return keeperRequest{Verb: verbRead, Item: item}, named
	})
	return text, err
}

// openLog opens a log file for appending, and makes it if it is missing.
func (k *keeper) openLog(name string) (*os.File, error) {
	f, err := openLogFile(name)
	if !k.helps(err) {
		return f, err
	}
	_, f, err = k.find(err, func(n *inventory) (keeperRequest, bool) {
		item, named := n.items[fileItem{name, true}]
		return keeperRequest{Verb: verbLog, Item: item}, named
	})
	return f, err
}

// bind makes a socket of the configuration.
func (k *keeper) bind(s *listen.Spec) (*os.File, error) {
	f, err := listen.Bind(s)
	// SO_REUSEPORT shares a port only among sockets of one user, and an inherited socket may be root's.
	inUse := k != nil && errors.Is(err, syscall.EADDRINUSE) && (mayBeLeft(s.Path) || s.Options.ReusePort)
	if !k.helps(err) && !inUse {
		return f, err
	}
	_, f, err = k.find(err, func(n *inventory) (keeperRequest, bool) {
		item, named := n.socket(s)
		return bindRequest(item, s), named
	})
	if kept, told := errors.AsType[*keptError](err); told {
		err = &listen.OpenError{Call: "bind", Name: s.Name(), Err: kept}
	}
	return f, err
}

// mayBeLeft tells whether the file of a unix socket may be there only because this
// process cannot remove it: a killed one has left it in a folder of root.
func mayBeLeft(path string) bool {
	const write = 2
	return path != "" && errors.Is(syscall.Access(filepath.Dir(path), write), syscall.EACCES)
}

// removeSocket removes the file of a unix socket; the keeper does it later for one
// that it has made, see keep.
func (k *keeper) removeSocket(path string) error {
	err := os.Remove(path)
	if k.helps(err) {
		return nil
	}
	return err
}

// fence keeps new connections off a listening socket. A keeper that is busy is not waited for: who drains has to get on.
func (k *keeper) fence(socket *os.File, to netip.Addr) error {
	err := listen.Fence(socket, to)
	if !k.helps(err) || !k.mu.TryLock() {
		return err
	}
	e := keeperRequest{Verb: verbFence}
	if to.IsValid() {
		e.Address = to.As16()
	}
	done := make(chan error, 1)
	go func() {
		_, _, err := k.say(e, "", socket)
		k.mu.Unlock()
		done <- err
	}()
	select {
	case err = <-done:
		return err
	case <-time.After(fenceTimeout):
		return errKeeperTimeout
	}
}

// fenceTimeout keeps a stopped keeper from blocking a drain or the failover of a virtual IP.
const fenceTimeout = time.Second

// errNoLoad cannot happen: the start has the keeper load first.
var errNoLoad = errors.New("the keeper knows no configuration")

// newest has the keeper do a request that is about the newest configuration.
func (k *keeper) newest(verb uint32) (*os.File, error) {
	_, f, err := k.find(errNoLoad, func(*inventory) (keeperRequest, bool) { return keeperRequest{Verb: verb}, true })
	return f, err
}

// writePID writes the pid file of the newest configuration.
func (k *keeper) writePID(name string) error { return k.announce(name, 0) }

// writeOldPID writes the one of a process that hands over, beside that.
func (k *keeper) writeOldPID(name string) error { return k.announce(oldPID(name), itemOld) }

func (k *keeper) announce(name string, item uint32) error {
	err := writePID(name, os.Getpid())
	if !k.helps(err) {
		return err
	}
	_, _, err = k.find(errNoLoad, func(*inventory) (keeperRequest, bool) { return keeperRequest{Verb: verbPID, Item: item}, true })
	if err != nil {
		return openError(name, err)
	}
	return nil
}

// openDoor makes the control socket beside the pid file. The keeper removes one
// that it has made.
func (k *keeper) openDoor(path string) (*net.UnixListener, madeFile, error) {
	l, err := replaceSocket(path)
	if err == nil {
		made, err := noteFile(path)
		return l, made, err
	}
	if !k.helps(err) {
		return nil, madeFile{}, err
	}
	f, err := k.newest(verbDoor)
	if err != nil {
		return nil, madeFile{}, fmt.Errorf("bind() to unix:%s failed (%w)", path, err)
	}
	defer f.Close()
	made, err := net.FileListener(f)
	if l, ok := made.(*net.UnixListener); ok {
		return l, madeFile{}, nil
	}
	return nil, madeFile{}, errors.Join(err, errors.New("the control socket is no unix socket"))
}

// removePID removes a pid file of this process; the keeper does it later for one
// that it has made, see keep.
func (k *keeper) removePID(name string) error {
	err := removePID(name, os.Getpid())
	if k.helps(err) {
		return nil
	}
	return err
}

// limitFiles is setFileLimit; the keeper knows n by fileLimit.
func (k *keeper) limitFiles(n int64) (limit int64, err error) {
	limit, err = setFileLimit(n)
	if !k.helps(err) {
		return limit, err
	}
	if _, refused := k.newest(verbLimit); refused != nil {
		return limit, err
	}
	return setFileLimit(n)
}

// keep tells the keeper that the newest configuration is in force: it removes
// what it made for others.
func (k *keeper) keep() error {
	if k == nil {
		return nil
	}
	_, err := k.newest(verbKeep)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.loads = k.loads[len(k.loads)-1:]
	return err
}

// keeperPatience bounds how long the end of a keeper is waited for.
const keeperPatience = 5 * time.Second

// finish has the keeper remove all that it made, and end. A request that it may be
// busy with fails.
func (k *keeper) finish() error {
	err := binary.Write(k.conn, binary.LittleEndian, keeperRequest{Verb: verbEnd})
	select {
	case <-k.gone:
		err = k.failed // if it had ended before, that was told
	case <-time.After(keeperPatience):
		err = errors.Join(err, errors.New("it does not end"))
	}
	return errors.Join(err, k.conn.Close())
}
