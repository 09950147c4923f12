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

// keep is the keeper's own side: a process with the rights of the start beside
// the one that serves as another user, as nginx's master is beside its workers.
// It reads the configuration itself, and does with what that names, and with
// nothing else, what the serving process may not do.
type keep struct {
	opts    Options
	conn    *net.UnixConn
	node    int      // process id of the one that serves
	account *account // whom that one works for
	last    uint32   // number of the newest configuration

	mu      sync.Mutex // not held while a file is waited for, as the writer of a named pipe
	loads   map[uint32]*inventory
	serving uint32     // number of the configuration in force; 0: there is none
	made    []madeFile // pid files and sockets
	passed  []madeFile // those that a successor has now
	door    string     // the one that is the control socket

	lines     sync.WaitGroup          // by which virtual addresses are held
	lineEnds  []*os.File              // this process's ends of them
	addresses []config.VirtualAddress // those of the start, since a reload changes none; nil: no line was asked for
	successor *child                  // nil: none was started
	trial     bool                    // what was made may be the predecessor's again
}

// question is a request with the text that may follow it, and the socket that may come with it.
type question struct {
	keeperRequest
	text   string
	socket *os.File
}

// Keep is the life of a keeper: conn leads to the serving process, which has
// started it with the same options. It returns when that process ends, and has
// removed what it made.
func Keep(o Options, conn *net.UnixConn) error {
	if err := o.validate(); err != nil {
		return err
	}
	k := &keep{opts: o, conn: conn, node: os.Getppid(), loads: map[uint32]*inventory{}}
	requests := make(chan question)
	defer close(requests)
	failed := make(chan error, 1)
	go func() {
		for e := range requests {
			text, f, err := k.do(&e)
			_ = e.socket.Close() // a duplicate, where there is one
			if err := writeAnswer(conn, text, f, err); err != nil {
				failed <- err
				return
			}
		}
	}()
	for {
		var e question
		switch err := e.read(conn); {
		case err != nil:
			return errors.Join(k.mourn(), k.clean())
		case e.Verb == verbEnd: // heard even while a file is waited for
			return k.clean()
		}
		select {
		case requests <- e:
		case err := <-failed:
			return errors.Join(err, k.clean())
		}
	}
}

func (q *question) read(conn *net.UnixConn) (err error) {
	q.socket, err = receive(conn, &q.keeperRequest)
	if err != nil || q.Verb != verbSucceed && q.Verb != verbTest {
		return err
	}
	text := make([]byte, min(q.Item, maxPath))
	_, err = io.ReadFull(conn, text)
	q.text = string(text)
	return err
}

// do runs one request.
func (k *keep) do(e *question) (text []byte, f *os.File, err error) {
	switch e.Verb {
	case verbLoad:
		text, err = k.load()
		return text, nil, err
	case verbSucceed:
		f, err = k.succeed(e.text)
		return nil, f, err
	case verbTest:
		if err := runConfigTest(k.opts.Successor, e.text); err != nil {
			return nil, nil, &programError{err}
		}
		return nil, nil, nil
	case verbTrial:
		k.mu.Lock()
		defer k.mu.Unlock()
		k.trial = true
		return nil, nil, nil
	case verbKill:
		if k.successor != nil {
			k.successor.kill()
		}
		return nil, nil, nil
	case verbFence:
		to := netip.AddrFrom16(e.Address).Unmap()
		if to.IsUnspecified() {
			to = netip.Addr{}
		}
		return nil, nil, listen.Fence(e.socket, to)
	}
	k.mu.Lock()
	named := k.loads[e.Load]
	k.mu.Unlock()
	if named == nil {
		return nil, nil, fmt.Errorf("there is no configuration %d any more (%w)", e.Load, syscall.ESTALE)
	}
	switch e.Verb {
	case verbRead:
		text, err = k.read(named, e.Item)
		return text, nil, err
	case verbLog:
		f, err = k.log(named, e.Item)
		return nil, f, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch e.Verb {
	case verbBind:
		f, err = k.bind(named, &e.keeperRequest)
	case verbPID:
		if e.Item == itemOld {
			err = k.writePID(oldPID(named.pid))
		} else {
			err = k.writePID(named.pid)
		}
	case verbPass, verbReturn:
		k.pass(e.Verb == verbPass)
	case verbAdopt:
		err = k.adopt(named)
	case verbDoor:
		f, err = k.openDoor(named.pid)
	case verbAddresses:
		f, err = k.addressLine(named)
	case verbLimit:
		err = raiseFileLimit(k.node, named.files)
	case verbKeep:
		k.serving = e.Load
		k.forget(e.Load)
		err = k.remove(named)
	default:
		err = fmt.Errorf("unknown request %d (%w)", e.Verb, syscall.EINVAL)
	}
	return nil, f, err
}

// forget drops all configurations but one.
func (k *keep) forget(but uint32) {
	maps.DeleteFunc(k.loads, func(load uint32, _ *inventory) bool { return load != but })
}

// load reads the configuration, and makes the folders that the serving process
// needs. The serving process reads it from the texts, and finds the same errors.
func (k *keep) load() ([]byte, error) {
	defer debug.FreeOSMemory() // which is not needed again for long
	k.last++
	t := &transcript{Load: k.last, read: k.readFile}
	cfg, err := k.opts.loadFrom(t.readFile, t.glob)
	if err != nil {
		return t.encode()
	}
	if k.account == nil {
		if k.account, err = findAccount(cfg); err != nil || k.account == nil {
			return nil, &userError{}
		}
		t.readAgain() // knowing of whom to be careful
	}
	k.mu.Lock()
	k.forget(k.serving)
	k.loads[k.last] = takeInventory(cfg)
	k.mu.Unlock()
	// The serving process hears of what cannot be made when it uses it.
	_ = makeDefaultDirs(cfg)
	for _, path := range tempPaths(cfg) {
		_ = k.account.makeFolder(path)
	}
	for _, path := range cachePaths(cfg) {
		if exists(filepath.Dir(path)) { // a disk that is not mounted is no place for a cache
			_ = k.account.makeFolder(path)
		}
	}
	_ = k.account.letPass(k.opts.defaultPaths.state)
	return t.encode()
}

// open opens a file that the configuration names. The user is not known before
// the configuration was read once.
func (k *keep) open(path string, flag int) (*os.File, error) {
	if k.account == nil {
		return os.OpenFile(path, flag, logMode)
	}
	return k.account.open(path, flag)
}

// readFile reads the whole of a file.
func (k *keep) readFile(path string) ([]byte, error) {
	f, err := k.open(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxMessage+1))
	if len(text) > maxMessage {
		return nil, &sizeError{path}
	}
	return text, err
}

func (k *keep) read(named *inventory, item uint32) ([]byte, error) {
	if int(item) >= len(named.uses) || named.uses[item].write {
		return nil, syscall.EINVAL
	}
	return k.readFile(named.uses[item].path)
}

func (k *keep) log(named *inventory, item uint32) (*os.File, error) {
	if int(item) >= len(named.uses) || !named.uses[item].write {
		return nil, syscall.EINVAL
	}
	return k.open(named.uses[item].path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
}

// bind makes the socket of a listen directive.
func (k *keep) bind(named *inventory, e *keeperRequest) (*os.File, error) {
	if int(e.Item) >= len(named.listens) {
		return nil, syscall.EINVAL
	}
	s := e.spec(&named.listens[e.Item])
	if s.Path == "" {
		return listen.Bind(s)
	}
	if err := k.firm(s.Path); err != nil {
		return nil, err
	}
	f, err := listen.Bind(s)
	if err != nil {
		return nil, err
	}
	return f, k.note(s.Path)
}

// firm refuses a path that the account could have lead elsewhere, where the
// account can do itself what is asked for.
func (k *keep) firm(path string) error {
	folder, _, err := k.account.confine(path)
	if err == nil && folder != "" {
		err = &strayError{path, folder, k.account.name}
	}
	return err
}

// note has a file be removed in the end.
func (k *keep) note(path string) error {
	f, err := noteFile(path)
	if err == nil {
		k.made = append(k.made, f)
	}
	return err
}

// writePID writes the pid file, which a control socket beside the one before
// follows.
func (k *keep) writePID(path string) error {
	if err := k.firm(path); err != nil {
		return err
	}
	if err := writePID(path, k.node); err != nil {
		return err
	}
	for i := range k.made {
		if k.made[i].path == k.door {
			k.door = controlBeside(path)
			if err := k.made[i].rename(k.door); err != nil {
				return err
			}
		}
	}
	return k.note(path)
}

// openDoor makes the control socket beside a pid file, for the account.
func (k *keep) openDoor(pid string) (*os.File, error) {
	path := controlBeside(pid)
	if err := k.firm(path); err != nil {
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
	if err := k.note(path); err != nil {
		return nil, err
	}
	k.door = path
	return l.File()
}

// remove removes what was made and is not named any more.
func (k *keep) remove(named *inventory) error {
	var errs []error
	k.made = slices.DeleteFunc(k.made, func(f madeFile) bool {
		if named.keeps(f.path) {
			return !f.there()
		}
		errs = append(errs, f.remove())
		return true
	})
	return errors.Join(errs...)
}

// clean removes all that was made, and gives up what the serving process has held by it.
func (k *keep) clean() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, end := range k.lineEnds { // after an upgrade, the serving process may still be using one
		_ = end.Close() // most are closed already
	}
	k.lines.Wait()
	return k.remove(&inventory{})
}

// mourn tells in the error log that the serving process has ended without a word.
func (k *keep) mourn() error {
	k.mu.Lock()
	if k.trial {
		k.pass(true) // the predecessor makes them anew at this moment
	}
	named := k.loads[k.serving]
	if named == nil {
		named = k.loads[k.last] // it ended while it started
	}
	k.mu.Unlock()
	if named == nil {
		return nil
	}
	set := errorlog.NewSet(errorlog.Options{Stderr: k.opts.Stderr})
	log, _, err := openMainLog(set, &config.Config{Main: config.Main{ErrorLogs: named.errorLogs}})
	if err != nil {
		return err
	}
	log.Logf(errorlog.Alert, 0, "process %d, which served, was killed or has crashed; this one, which kept the rights of root for it, ends, too: start weir again, unless another process has taken over", k.node)
	return log.Close()
}
