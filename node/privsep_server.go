package node

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// privsepServer is the state of the privileged process, which keeps root privileges for the serving process as nginx's
// master does for its workers. It reads the configuration itself and performs privileged operations only on what that
// configuration names.
type privsepServer struct {
	opts       Options
	conn       *net.UnixConn
	workerPID  int      // the serving process
	account    *account // user of the serving process
	lastConfig uint32   // number of the newest configuration

	mu            sync.Mutex // not held during reads that may block, as on a named pipe
	configs       map[uint32]*inventory
	activeConfig  uint32      // number of the active configuration, or 0
	created       []ownedFile // pid files and sockets
	handedOver    []ownedFile // files that now belong to the new process
	controlSocket string      // path of the control socket in created

	vipServers  sync.WaitGroup     // goroutines that serve vipConns
	vipConns    []*os.File         // connections for virtual IP requests
	addresses   []config.VirtualIP // fixed by the first opVIPConn, since a reload does not change them
	newProc     *childProcess      // nil if none was started
	onProbation bool               // a rollback may return the created files to the old process
}

// incomingRequest is a request with its optional text and socket.
type incomingRequest struct {
	privsepRequest
	text   string
	socket *os.File
}

// RunPrivileged is the main function of the privileged process. conn connects to the serving process, which started it
// with the same options. When that process exits, RunPrivileged removes the files it created and returns.
func RunPrivileged(o Options, conn *net.UnixConn) error {
	if err := o.validate(); err != nil {
		return err
	}
	k := &privsepServer{opts: o, conn: conn, workerPID: os.Getppid(), configs: map[uint32]*inventory{}}
	requests := make(chan incomingRequest)
	defer close(requests)
	failed := make(chan error, 1)
	go func() {
		for e := range requests {
			text, f, err := k.handle(&e)
			_ = e.socket.Close() // a duplicate, or nil
			if err := writeResponse(conn, text, f, err); err != nil {
				failed <- err
				return
			}
		}
	}()
	for {
		var e incomingRequest
		switch err := e.read(conn); {
		case err != nil:
			return errors.Join(k.logWorkerCrash(), k.cleanUp())
		case e.Verb == opExit: // handled even while a file read blocks
			return k.cleanUp()
		}
		select {
		case requests <- e:
		case err := <-failed:
			return errors.Join(err, k.cleanUp())
		}
	}
}

func (q *incomingRequest) read(conn *net.UnixConn) (err error) {
	q.socket, err = receiveWithFD(conn, &q.privsepRequest)
	if err != nil || q.Verb != opStartNewProcess && q.Verb != opTestConfig {
		return err
	}
	text := make([]byte, min(q.Item, maxPath))
	_, err = io.ReadFull(conn, text)
	q.text = string(text)
	return err
}

// handle executes one request.
func (k *privsepServer) handle(e *incomingRequest) (text []byte, f *os.File, err error) {
	switch e.Verb {
	case opLoadConfig:
		text, err = k.loadConfig()
		return text, nil, err
	case opStartNewProcess:
		f, err = k.startNewProcess(e.text)
		return nil, f, err
	case opTestConfig:
		if err := runConfigTest(k.opts.UpgradeCommand, e.text); err != nil {
			return nil, nil, &binaryError{err}
		}
		return nil, nil, nil
	case opStartProbation:
		k.mu.Lock()
		defer k.mu.Unlock()
		k.onProbation = true
		return nil, nil, nil
	case opKillNewProcess:
		if k.newProc != nil {
			k.newProc.kill()
		}
		return nil, nil, nil
	case opFence:
		to := netip.AddrFrom16(e.Address).Unmap()
		if to.IsUnspecified() {
			to = netip.Addr{}
		}
		return nil, nil, listen.BlockNewConns(e.socket, to)
	}
	k.mu.Lock()
	inv := k.configs[e.Load]
	k.mu.Unlock()
	if inv == nil {
		return nil, nil, fmt.Errorf("there is no configuration %d any more (%w)", e.Load, syscall.ESTALE)
	}
	switch e.Verb {
	case opReadFile:
		text, err = k.readItem(inv, e.Item)
		return text, nil, err
	case opOpenLog:
		f, err = k.openLog(inv, e.Item)
		return nil, f, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch e.Verb {
	case opBind:
		f, err = k.bind(inv, &e.privsepRequest)
	case opWritePID:
		if e.Item == itemOldPID {
			err = k.writePID(oldPIDPath(inv.pid))
		} else {
			err = k.writePID(inv.pid)
		}
	case opHandOverFiles, opReclaimFiles:
		k.setHandedOver(e.Verb == opHandOverFiles)
	case opAdoptSockets:
		err = k.adoptSockets(inv)
	case opControlSocket:
		f, err = k.openControlSocket(inv.pid)
	case opVIPConn:
		f, err = k.openVIPConn(inv)
	case opRaiseFileLimit:
		err = raiseFileLimit(k.workerPID, inv.maxOpenFiles)
	case opCommitConfig:
		k.activeConfig = e.Load
		k.dropConfigsExcept(e.Load)
		err = k.removeUnused(inv)
	default:
		err = fmt.Errorf("unknown request %d (%w)", e.Verb, syscall.EINVAL)
	}
	return nil, f, err
}

func (k *privsepServer) dropConfigsExcept(except uint32) {
	maps.DeleteFunc(k.configs, func(load uint32, _ *inventory) bool { return load != except })
}

// loadConfig reads the configuration and creates the directories that the serving process needs. It returns the file
// contents, which the serving process parses again, finding the same errors.
func (k *privsepServer) loadConfig() ([]byte, error) {
	defer debug.FreeOSMemory() // the next load is a long time away
	k.lastConfig++
	t := &configSnapshot{Load: k.lastConfig, read: k.readFile}
	cfg, err := k.opts.loadFrom(t.readFile, t.glob)
	if err != nil {
		return t.encode()
	}
	if k.account == nil {
		if k.account, err = findAccount(cfg); err != nil || k.account == nil {
			return nil, &missingUserError{}
		}
		t.rereadAll() // now with the path checks for the account
	}
	k.mu.Lock()
	k.dropConfigsExcept(k.activeConfig)
	k.configs[k.lastConfig] = newInventory(cfg)
	k.mu.Unlock()
	// The serving process reports a missing directory when it uses it.
	_ = makeDefaultDirs(cfg)
	for _, path := range tempPaths(cfg) {
		_ = k.account.ensureOwnedDir(path)
	}
	for _, path := range cachePaths(cfg) {
		if exists(filepath.Dir(path)) { // do not create a cache on an unmounted disk's path
			_ = k.account.ensureOwnedDir(path)
		}
	}
	_ = k.account.allowTraversal(k.opts.defaultPaths.state)
	return t.encode()
}

// open opens a file that the configuration names. The account is unknown until the configuration has been read once.
func (k *privsepServer) open(path string, flag int) (*os.File, error) {
	if k.account == nil {
		return os.OpenFile(path, flag, logMode)
	}
	return k.account.safeOpen(path, flag)
}

// readFile reads a file of at most maxMessage bytes.
func (k *privsepServer) readFile(path string) ([]byte, error) {
	f, err := k.open(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxMessage+1))
	if len(text) > maxMessage {
		return nil, &fileTooLargeError{path}
	}
	return text, err
}

func (k *privsepServer) readItem(inv *inventory, item uint32) ([]byte, error) {
	if int(item) >= len(inv.uses) || inv.uses[item].write {
		return nil, syscall.EINVAL
	}
	return k.readFile(inv.uses[item].path)
}

func (k *privsepServer) openLog(inv *inventory, item uint32) (*os.File, error) {
	if int(item) >= len(inv.uses) || !inv.uses[item].write {
		return nil, syscall.EINVAL
	}
	return k.open(inv.uses[item].path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
}

// bind creates the socket of a listen directive.
func (k *privsepServer) bind(inv *inventory, e *privsepRequest) (*os.File, error) {
	if int(e.Item) >= len(inv.listens) {
		return nil, syscall.EINVAL
	}
	s := e.spec(&inv.listens[e.Item])
	if s.Path == "" {
		return listen.Bind(s)
	}
	if err := k.checkTrustedPath(s.Path); err != nil {
		return nil, err
	}
	f, err := listen.Bind(s)
	if err != nil {
		return nil, err
	}
	return f, k.trackFile(s.Path)
}

// checkTrustedPath rejects a path that the account could redirect. There the account can perform the operation itself.
func (k *privsepServer) checkTrustedPath(path string) error {
	dir, _, err := k.account.untrustedDir(path)
	if err == nil && dir != "" {
		err = &unsafePathError{path, dir, k.account.name}
	}
	return err
}

// trackFile registers a file for removal at exit.
func (k *privsepServer) trackFile(path string) error {
	f, err := statOwnedFile(path)
	if err == nil {
		k.created = append(k.created, f)
	}
	return err
}

// writePID writes the pid file, and moves the control socket if it was next to the previous one.
func (k *privsepServer) writePID(path string) error {
	if err := k.checkTrustedPath(path); err != nil {
		return err
	}
	if err := writePID(path, k.workerPID); err != nil {
		return err
	}
	for i := range k.created {
		if k.created[i].path == k.controlSocket {
			k.controlSocket = controlPathForPID(path)
			if err := k.created[i].rename(k.controlSocket); err != nil {
				return err
			}
		}
	}
	return k.trackFile(path)
}

// openControlSocket creates the control socket next to a pid file, owned by the account.
func (k *privsepServer) openControlSocket(pid string) (*os.File, error) {
	path := controlPathForPID(pid)
	if err := k.checkTrustedPath(path); err != nil {
		return nil, err
	}
	l, err := replaceSocket(path)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	if err := os.Lchown(path, k.account.uid, k.account.gid); err != nil {
		return nil, err
	}
	if err := k.trackFile(path); err != nil {
		return nil, err
	}
	k.controlSocket = path
	return l.File()
}

// removeUnused removes the created files that inv does not name.
func (k *privsepServer) removeUnused(inv *inventory) error {
	var errs []error
	k.created = slices.DeleteFunc(k.created, func(f ownedFile) bool {
		if inv.hasPath(f.path) {
			return !f.isUnchanged()
		}
		errs = append(errs, f.remove())
		return true
	})
	return errors.Join(errs...)
}

// cleanUp releases the virtual IPs and removes all created files.
func (k *privsepServer) cleanUp() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, end := range k.vipConns { // after an upgrade, the serving process may still be using one
		_ = end.Close() // most are closed already
	}
	k.vipServers.Wait()
	return k.removeUnused(&inventory{})
}

// logWorkerCrash logs that the serving process exited unexpectedly.
func (k *privsepServer) logWorkerCrash() error {
	k.mu.Lock()
	if k.onProbation {
		k.setHandedOver(true) // the old process is recreating the files
	}
	inv := k.configs[k.activeConfig]
	if inv == nil {
		inv = k.configs[k.lastConfig] // it exited during startup
	}
	k.mu.Unlock()
	if inv == nil {
		return nil
	}
	set := errorlog.NewSet(errorlog.Options{Stderr: k.opts.Stderr})
	log, _, err := openMainLog(set, &config.Config{Main: config.Main{ErrorLogs: inv.errorLogs}})
	if err != nil {
		return err
	}
	log.Logf(errorlog.Alert, 0, "process %d, which served, was killed or has crashed; this one, which kept the rights of root for it, ends, too: start weir again, unless another process has taken over", k.workerPID)
	return log.Close()
}
