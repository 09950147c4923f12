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

// privsepClient is the serving process's handle to the privileged process (privsep_server.go). Each operation is tried locally
// first and delegated only if permission is denied. A nil privsepClient returns the local error, so callers need only
// one code path.
type privsepClient struct {
	log    *errorlog.Logger
	exited chan struct{} // closed when the process has exited

	exitErr error // valid once exited is closed

	mu      sync.Mutex
	conn    *net.UnixConn
	configs []loadedConfig // the active one first, the newest last
}

// loadedConfig is a configuration that the privileged process has read.
type loadedConfig struct {
	number uint32
	inv    *inventory
}

// privsepFD is the privileged process's descriptor for the connection to the serving process.
const privsepFD = 3

// PrivilegedConn returns the privileged process's inherited connection to the serving process.
func PrivilegedConn() (*net.UnixConn, error) {
	f := os.NewFile(privsepFD, "keeper")
	if f == nil {
		return nil, os.ErrInvalid
	}
	defer f.Close()
	return unixConn(f)
}

func unixConn(f *os.File) (*net.UnixConn, error) {
	c, err := net.FileConn(f) // duplicates the descriptor
	if err != nil {
		return nil, err
	}
	if u, ok := c.(*net.UnixConn); ok {
		return u, nil
	}
	return nil, errors.Join(errors.New("the connection is no unix socket"), c.Close())
}

// startPrivileged starts the privileged process.
func startPrivileged(command func() (*exec.Cmd, error), log *errorlog.Logger) (*privsepClient, error) {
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
	// Shield it from signals sent to the node's process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	k := &privsepClient{log: log, exited: make(chan struct{})}
	if k.conn, err = unixConn(ours); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, k.conn.Close())
	}
	go func() {
		defer close(k.exited)
		k.exitErr = cmd.Wait()
	}()
	return k, nil
}

// done returns a channel that is closed when the privileged process exits.
func (k *privsepClient) done() <-chan struct{} {
	if k == nil {
		return nil
	}
	return k.exited
}

// call sends a request and logs the reason if it is denied.
func (k *privsepClient) call(e privsepRequest) ([]byte, *os.File, error) {
	text, f, err := k.roundTrip(e, "", nil)
	if privErr, isPrivErr := errors.AsType[*privsepError](err); isPrivErr && privErr.reason != "" {
		k.log.Logf(errorlog.Warn, 0, "%s", privErr.reason)
	}
	return text, f, err
}

// roundTrip sends a request, with optional text or a socket, and returns the response.
func (k *privsepClient) roundTrip(e privsepRequest, text string, socket *os.File) ([]byte, *os.File, error) {
	b, err := binary.Append(nil, binary.LittleEndian, e)
	if err != nil {
		return nil, nil, err
	}
	if socket != nil {
		err = sendWithFD(k.conn, b, socket)
	} else {
		_, err = k.conn.Write(append(b, text...))
	}
	if err != nil {
		return nil, nil, errPrivsepExited
	}
	answer, f, err := readResponse(k.conn)
	if _, isPrivErr := errors.AsType[*privsepError](err); err != nil && !isPrivErr {
		err = errPrivsepExited
	}
	return answer, f, err
}

// loadConfig reads the configuration through the privileged process.
func (k *privsepClient) loadConfig(o *Options) (*config.Config, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	text, _, err := k.call(privsepRequest{Verb: opLoadConfig})
	if err != nil {
		return nil, fmt.Errorf("the keeper does not read the configuration: %w", err)
	}
	t, err := decodeConfigSnapshot(text)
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
	k.configs = append(k.configs[:min(len(k.configs), 1)], loadedConfig{t.Load, newInventory(cfg)})
	return cfg, nil
}

// shouldDelegate reports whether err is a permission error and there is a privileged process.
func (k *privsepClient) shouldDelegate(err error) bool {
	return k != nil && errors.Is(err, fs.ErrPermission)
}

// callForItem sends a request for an item of the newest configuration that names it. If none does, it returns localErr.
func (k *privsepClient) callForItem(localErr error, buildRequest func(*inventory) (privsepRequest, bool)) ([]byte, *os.File, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := len(k.configs) - 1; i >= 0; i-- {
		if e, named := buildRequest(k.configs[i].inv); named {
			e.Load = k.configs[i].number
			return k.call(e)
		}
	}
	return nil, nil, localErr
}

// readFile reads a file, through the privileged process if access is denied and the configuration names it.
func (k *privsepClient) readFile(name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	if !k.shouldDelegate(err) {
		return text, err
	}
	text, _, err = k.callForItem(err, func(n *inventory) (privsepRequest, bool) {
		item, named := n.items[fileItem{name, false}]
		return privsepRequest{Verb: opReadFile, Item: item}, named
	})
	return text, err
}

// openLog opens a log file for appending, creating it if needed.
func (k *privsepClient) openLog(name string) (*os.File, error) {
	f, err := openLogFile(name)
	if !k.shouldDelegate(err) {
		return f, err
	}
	_, f, err = k.callForItem(err, func(n *inventory) (privsepRequest, bool) {
		item, named := n.items[fileItem{name, true}]
		return privsepRequest{Verb: opOpenLog, Item: item}, named
	})
	return f, err
}

// bind creates a configured socket.
func (k *privsepClient) bind(s *listen.Spec) (*os.File, error) {
	f, err := listen.Bind(s)
	// SO_REUSEPORT shares a port only among sockets of one user, and an inherited socket may be root's.
	inUse := k != nil && errors.Is(err, syscall.EADDRINUSE) && (mayBeStaleSocket(s.Path) || s.Options.ReusePort)
	if !k.shouldDelegate(err) && !inUse {
		return f, err
	}
	_, f, err = k.callForItem(err, func(n *inventory) (privsepRequest, bool) {
		item, named := n.findListen(s)
		return bindRequest(item, s), named
	})
	if privErr, isPrivErr := errors.AsType[*privsepError](err); isPrivErr {
		err = &listen.OpenError{Call: "bind", Name: s.Name(), Err: privErr}
	}
	return f, err
}

// mayBeStaleSocket reports whether path could be a stale Unix socket that this process cannot remove, left by a killed
// process in a directory owned by root.
func mayBeStaleSocket(path string) bool {
	const write = 2
	return path != "" && errors.Is(syscall.Access(filepath.Dir(path), write), syscall.EACCES)
}

// removeSocket removes a Unix socket file. The privileged process removes those it created later; see commitConfig.
func (k *privsepClient) removeSocket(path string) error {
	err := os.Remove(path)
	if k.shouldDelegate(err) {
		return nil
	}
	return err
}

// fence blocks new connections to a listening socket. It does not wait for a busy privileged process, which would delay
// the drain.
func (k *privsepClient) fence(socket *os.File, to netip.Addr) error {
	err := listen.BlockNewConns(socket, to)
	if !k.shouldDelegate(err) || !k.mu.TryLock() {
		return err
	}
	e := privsepRequest{Verb: opFence}
	if to.IsValid() {
		e.Address = to.As16()
	}
	done := make(chan error, 1)
	go func() {
		_, _, err := k.roundTrip(e, "", socket)
		k.mu.Unlock()
		done <- err
	}()
	select {
	case err = <-done:
		return err
	case <-time.After(fenceTimeout):
		return errPrivsepTimeout
	}
}

// fenceTimeout keeps a stopped privileged process from blocking a drain or a virtual IP failover.
const fenceTimeout = time.Second

// errNoConfig cannot happen: startup loads a configuration first.
var errNoConfig = errors.New("the keeper knows no configuration")

// callForNewest sends a request that applies to the newest configuration.
func (k *privsepClient) callForNewest(op uint32) (*os.File, error) {
	_, f, err := k.callForItem(errNoConfig, func(*inventory) (privsepRequest, bool) { return privsepRequest{Verb: op}, true })
	return f, err
}

// writePID writes the pid file of the newest configuration.
func (k *privsepClient) writePID(name string) error { return k.writePIDItem(name, 0) }

// writeOldPID writes the old process's pid file during an upgrade.
func (k *privsepClient) writeOldPID(name string) error {
	return k.writePIDItem(oldPIDPath(name), itemOldPID)
}

func (k *privsepClient) writePIDItem(name string, item uint32) error {
	err := writePID(name, os.Getpid())
	if !k.shouldDelegate(err) {
		return err
	}
	_, _, err = k.callForItem(errNoConfig, func(*inventory) (privsepRequest, bool) { return privsepRequest{Verb: opWritePID, Item: item}, true })
	if err != nil {
		return openError(name, err)
	}
	return nil
}

// openControlSocket creates the control socket next to the pid file. If the privileged process creates it, that process
// also removes it.
func (k *privsepClient) openControlSocket(path string) (*net.UnixListener, ownedFile, error) {
	l, err := replaceSocket(path)
	if err == nil {
		made, err := statOwnedFile(path)
		return l, made, err
	}
	if !k.shouldDelegate(err) {
		return nil, ownedFile{}, err
	}
	f, err := k.callForNewest(opControlSocket)
	if err != nil {
		return nil, ownedFile{}, fmt.Errorf("bind() to unix:%s failed (%w)", path, err)
	}
	defer f.Close()
	made, err := net.FileListener(f)
	if l, ok := made.(*net.UnixListener); ok {
		return l, ownedFile{}, nil
	}
	return nil, ownedFile{}, errors.Join(err, errors.New("the control socket is no unix socket"))
}

// removePID removes this process's pid file. The privileged process removes one that it created later; see
// commitConfig.
func (k *privsepClient) removePID(name string) error {
	err := removePID(name, os.Getpid())
	if k.shouldDelegate(err) {
		return nil
	}
	return err
}

// setFileLimit sets the descriptor limit, asking the privileged process to raise the hard limit if needed. That process
// derives n from fileLimit itself.
func (k *privsepClient) setFileLimit(n int64) (limit int64, err error) {
	limit, err = setFileLimit(n)
	if !k.shouldDelegate(err) {
		return limit, err
	}
	if _, refused := k.callForNewest(opRaiseFileLimit); refused != nil {
		return limit, err
	}
	return setFileLimit(n)
}

// commitConfig marks the newest configuration as active, so that the privileged process removes the files it created
// for the others.
func (k *privsepClient) commitConfig() error {
	if k == nil {
		return nil
	}
	_, err := k.callForNewest(opCommitConfig)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.configs = k.configs[len(k.configs)-1:]
	return err
}

// privsepExitTimeout bounds the wait for the privileged process to exit.
const privsepExitTimeout = 5 * time.Second

// shutdown makes the privileged process remove its files and exit. A request in progress fails.
func (k *privsepClient) shutdown() error {
	err := binary.Write(k.conn, binary.LittleEndian, privsepRequest{Verb: opExit})
	select {
	case <-k.exited:
		err = k.exitErr // an earlier exit has already been logged
	case <-time.After(privsepExitTimeout):
		err = errors.Join(err, errors.New("it does not end"))
	}
	return errors.Join(err, k.conn.Close())
}
