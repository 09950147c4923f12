package privsep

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

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/pidfile"
)

// Client is the serving process's handle to the privileged process. Each operation is tried locally
// first and delegated only if permission is denied. A nil Client returns the local error, so callers need only
// one code path.
type Client struct {
	// Extras must equal Options.Extras of the privileged process. Set it before LoadConfig.
	Extras Extras

	log    *errorlog.Logger
	exited chan struct{} // closed when the privileged process has exited

	exitErr error // valid once exited is closed

	mu            sync.Mutex
	conn          *net.UnixConn
	loadedConfigs []loadedConfig // configurations that the privileged process has read: the active one first, the newest last
}

// loadedConfig is a configuration that the privileged process has read.
type loadedConfig struct {
	configNumber uint32
	resources    *privilegedResources
}

// ErrExited means that the privileged process is gone.
var ErrExited = errors.New(`the privileged process ("weir: keeper") was killed or crashed; exiting, restart weir`)

// connFD is the privileged process's descriptor for the connection to the serving process.
const connFD = 3

// Start starts the privileged process.
func Start(command func() (*exec.Cmd, error), log *errorlog.Logger) (*Client, error) {
	if command == nil {
		return nil, errors.New(`the "user" directive requires Options.PrivilegedCommand`)
	}
	cmd, err := command()
	if err != nil {
		return nil, err
	}
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM)
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	// A new session shields the privileged process from signals sent to the node's process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	c := &Client{log: log, exited: make(chan struct{})}
	c.conn, err = fdpass.FileConn(ours)
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, c.conn.Close())
	}
	go func() {
		defer close(c.exited)
		c.exitErr = cmd.Wait()
	}()
	return c, nil
}

// Done returns a channel that is closed when the privileged process exits.
func (c *Client) Done() <-chan struct{} {
	if c == nil {
		return nil
	}
	return c.exited
}

// call sends a request to the privileged process and logs the reason if it is denied.
func (c *Client) call(req privRequest) ([]byte, *os.File, error) {
	text, f, err := c.roundTrip(req, "", nil)
	if remote, ok := errors.AsType[*privilegedOpError](err); ok && remote.reason != "" {
		c.log.Logf(errorlog.Warn, 0, "%s", remote.reason)
	}
	return text, f, err
}

// requestFile sends a request with optional text, and returns the file of the response. A reason for a failure becomes the error.
func (c *Client) requestFile(req privRequest, text string) (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, f, err := c.roundTrip(req, text, nil)
	if remote, ok := errors.AsType[*privilegedOpError](err); ok && remote.reason != "" {
		return nil, errors.New(remote.reason)
	}
	return f, err
}

// roundTrip sends a request, with optional text or a socket, and returns the response.
func (c *Client) roundTrip(req privRequest, text string, socket *os.File) ([]byte, *os.File, error) {
	b, err := binary.Append(nil, binary.LittleEndian, req)
	if err != nil {
		return nil, nil, err
	}
	if socket != nil {
		err = fdpass.Send(c.conn, b, socket)
	} else {
		_, err = c.conn.Write(append(b, text...))
	}
	if err != nil {
		return nil, nil, ErrExited
	}
	data, f, err := readResponse(c.conn)
	if _, ok := errors.AsType[*privilegedOpError](err); err != nil && !ok {
		err = ErrExited
	}
	return data, f, err
}

// LoadConfig reads the configuration through the privileged process.
func (c *Client) LoadConfig(load ConfigLoader) (*config.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text, _, err := c.call(privRequest{Op: opLoadConfig})
	if err != nil {
		return nil, fmt.Errorf("read the configuration through the privileged process: %w", err)
	}
	snap, err := decodeConfigSnapshot(text)
	if err != nil {
		return nil, fmt.Errorf("decode the configuration from the privileged process: %w", err)
	}
	for _, reason := range snap.Why {
		c.log.Logf(errorlog.Warn, 0, "%s", reason)
	}
	cfg, err := load(snap.readFile, snap.glob)
	if err != nil {
		return nil, err
	}
	c.loadedConfigs = append(c.loadedConfigs[:min(len(c.loadedConfigs), 1)], loadedConfig{snap.Load, listPrivilegedResources(cfg).with(c.Extras)})
	return cfg, nil
}

// shouldRetryPrivileged reports whether err is a permission error and there is a privileged process.
func (c *Client) shouldRetryPrivileged(err error) bool {
	return c != nil && errors.Is(err, fs.ErrPermission)
}

// requestConfiguredResource sends the privileged process a request for a resource such as a file or socket, using the newest
// loaded configuration that names it. If none does, it returns localErr.
func (c *Client) requestConfiguredResource(localErr error, buildRequest func(*privilegedResources) (privRequest, bool)) ([]byte, *os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.loadedConfigs) - 1; i >= 0; i-- {
		if req, named := buildRequest(c.loadedConfigs[i].resources); named {
			req.Load = c.loadedConfigs[i].configNumber
			return c.call(req)
		}
	}
	return nil, nil, localErr
}

// requestConfiguredFile asks the privileged process to read a file (opReadFile) or open a log (opOpenLog) that the configuration
// names. It returns localErr if none does.
func (c *Client) requestConfiguredFile(localErr error, op uint32, name string) ([]byte, *os.File, error) {
	return c.requestConfiguredResource(localErr, func(inv *privilegedResources) (privRequest, bool) {
		item, named := inv.fileIndex[configuredFile{path: name, forWriting: op == opOpenLog}]
		return privRequest{Op: op, Item: item}, named
	})
}

// sendOpForNewestConfig asks the privileged process to run op for the most recently loaded configuration. Without a
// privileged process it does nothing.
func (c *Client) sendOpForNewestConfig(op uint32) (*os.File, error) {
	if c == nil {
		return nil, nil
	}
	_, f, err := c.requestConfiguredResource(errNoConfig, func(*privilegedResources) (privRequest, bool) { return privRequest{Op: op}, true })
	return f, err
}

// ReadFile reads a file, through the privileged process if access is denied and the configuration names it.
func (c *Client) ReadFile(name string) ([]byte, error) {
	text, err := config.ReadFile(name)
	if !c.shouldRetryPrivileged(err) {
		return text, err
	}
	text, _, err = c.requestConfiguredFile(err, opReadFile, name)
	return text, err
}

// OpenLog opens a log file for appending, creating it if needed.
func (c *Client) OpenLog(name string) (*os.File, error) {
	f, err := OpenLogFile(name)
	if !c.shouldRetryPrivileged(err) {
		return f, err
	}
	localErr := err
	_, f, err = c.requestConfiguredFile(localErr, opOpenLog, name)
	if err == localErr {
		return c.openSharedConfigLog(localErr, name)
	}
	return f, err
}

// Bind creates the socket of a listen directive, through the privileged process if necessary.
func (c *Client) Bind(s *listen.AddressSpec) (*os.File, error) {
	f, err := listen.Bind(s)
	// Also retry in the privileged process after EADDRINUSE: it can remove a stale Unix socket, and it can share a port
	// with an inherited socket owned by root, since SO_REUSEPORT requires the same user.
	inUse := c != nil && errors.Is(err, syscall.EADDRINUSE) && (mayBeStaleSocket(s.UnixPath) || s.Options.ReusePort)
	if !c.shouldRetryPrivileged(err) && !inUse {
		return f, err
	}
	_, f, err = c.requestConfiguredResource(err, func(inv *privilegedResources) (privRequest, bool) {
		if item, named := inv.findListen(s); named {
			return bindRequest(item, s), true
		}
		return inv.sharedConfigBindRequest(s)
	})
	if remote, ok := errors.AsType[*privilegedOpError](err); ok {
		err = &listen.OpenError{Syscall: "bind", Address: s.Name(), Err: remote}
	}
	return f, err
}

// mayBeStaleSocket reports whether path could be a stale Unix socket that this process cannot remove, left by a killed
// process in a directory owned by root, or by root in one like /tmp.
func mayBeStaleSocket(path string) bool {
	if path == "" {
		return false
	}
	info, err := os.Lstat(path)
	return (err == nil && ownerOf(info) == 0) || errors.Is(syscall.Access(filepath.Dir(path), unix.W_OK), syscall.EACCES)
}

// RemoveSocket removes a Unix socket file. If permission is denied it does nothing: the privileged process removes the
// sockets that it created at the next MarkConfigActive or at exit.
func (c *Client) RemoveSocket(path string) error {
	err := os.Remove(path)
	if c.shouldRetryPrivileged(err) {
		return nil
	}
	return err
}

// BlockNewConns blocks new connections to a listening socket. It does not wait for a busy privileged process, which would delay
// the drain.
func (c *Client) BlockNewConns(socket *os.File, to netip.Addr) error {
	req := privRequest{Op: opBlockNewConns}
	if to.IsValid() {
		req.Address = to.As16()
	}
	return c.retryWithSocket(listen.BlockNewConns(socket, to), req, socket)
}

// retryWithSocket sends a request with a socket if err shows a lack of privileges, and the privileged process is not busy.
func (c *Client) retryWithSocket(err error, req privRequest, socket *os.File) error {
	if !c.shouldRetryPrivileged(err) || !c.mu.TryLock() {
		return err
	}
	done := make(chan error, 1)
	go func() {
		_, _, err := c.roundTrip(req, "", socket)
		c.mu.Unlock()
		done <- err
	}()
	select {
	case err = <-done:
		return err
	case <-time.After(blockNewConnsTimeout):
		return errTimeout
	}
}

// blockNewConnsTimeout keeps a stopped privileged process from blocking a drain or a virtual IP failover.
const blockNewConnsTimeout = time.Second

// errNoConfig cannot happen: startup loads a configuration first.
var errNoConfig = errors.New("the privileged process has not loaded a configuration")

// WritePID writes the pid file that the most recently loaded configuration names.
func (c *Client) WritePID(name string) error { return c.writePIDFile(name, 0) }

// WriteOldProcessPIDFile writes the old process's pid file during an upgrade.
func (c *Client) WriteOldProcessPIDFile(name string) error {
	return c.writePIDFile(pidfile.OldProcessPath(name), itemOldProcessPIDFile)
}

func (c *Client) writePIDFile(name string, item uint32) error {
	err := pidfile.Write(name, os.Getpid())
	if !c.shouldRetryPrivileged(err) {
		return err
	}
	_, _, err = c.requestConfiguredResource(errNoConfig, func(*privilegedResources) (privRequest, bool) {
		return privRequest{Op: opWritePID, Item: item}, true
	})
	if err != nil {
		return fmt.Errorf("open() \"%s\" failed (%w)", name, errno.Of(err))
	}
	return nil
}

// OpenControlSocket creates the control socket next to the pid file. If the privileged process creates it, that process
// also removes it.
func (c *Client) OpenControlSocket(path string) (*net.UnixListener, CreatedFile, error) {
	l, err := replaceControlSocket(path)
	if err == nil {
		file, err := statCreatedFile(path)
		return l, file, err
	}
	if !c.shouldRetryPrivileged(err) {
		return nil, CreatedFile{}, err
	}
	f, err := c.sendOpForNewestConfig(opOpenControlSocket)
	if err != nil {
		return nil, CreatedFile{}, fmt.Errorf("bind() to unix:%s failed (%w)", path, err)
	}
	defer f.Close()
	listener, err := net.FileListener(f)
	if l, ok := listener.(*net.UnixListener); ok {
		return l, CreatedFile{}, nil
	}
	return nil, CreatedFile{}, errors.Join(err, errors.New("the control socket from the privileged process is not a Unix socket"))
}

// RemovePID removes this process's pid file. If permission is denied it does nothing: the privileged process removes a
// pid file that it created at the next MarkConfigActive or at exit.
func (c *Client) RemovePID(name string) error {
	err := pidfile.Remove(name, os.Getpid())
	if c.shouldRetryPrivileged(err) {
		return nil
	}
	return err
}

// SetOpenFileLimit applies worker_rlimit_nofile, asking the privileged process to raise the hard limit if needed. That process
// computes the limit itself.
func (c *Client) SetOpenFileLimit(m *config.Main) (limit int64, err error) {
	n := totalOpenFileLimit(m)
	limit, err = setFileLimit(n)
	if !c.shouldRetryPrivileged(err) {
		return limit, err
	}
	if _, remoteErr := c.sendOpForNewestConfig(opRaiseFileLimit); remoteErr != nil {
		return limit, err
	}
	return setFileLimit(n)
}

// MarkConfigActive marks the most recently loaded configuration as active, so that the privileged process removes the files
// that it created only for other configurations.
func (c *Client) MarkConfigActive() error {
	if c == nil {
		return nil
	}
	_, err := c.sendOpForNewestConfig(opMarkConfigActive)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loadedConfigs = c.loadedConfigs[len(c.loadedConfigs)-1:]
	return err
}

// exitTimeout bounds the wait for the privileged process to exit.
const exitTimeout = 5 * time.Second

// Close makes the privileged process remove its files and exit. A request in progress fails.
func (c *Client) Close() error {
	err := binary.Write(c.conn, binary.LittleEndian, privRequest{Op: opExit})
	select {
	case <-c.exited:
		err = c.exitErr // prefer the privileged process's exit status to a write error, which only means that it had already exited
	case <-time.After(exitTimeout):
		err = errors.Join(err, errors.New("timed out waiting for the privileged process to exit"))
	}
	return errors.Join(err, c.conn.Close())
}
