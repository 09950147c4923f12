package privsep

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/lb/listen"
)

// The privileged process's part in a binary upgrade; see package upgrade. The new process starts as root, as this one did,
// and gets its own privileged process.

// startNewProcess starts the new binary and returns the handover connection to it.
func (s *privilegedServer) startNewProcess(path string) (*os.File, error) {
	conn, kill, err := s.opts.StartUpgradeBinary(path)
	if err != nil {
		return nil, &errnoWithMessage{syscall.EIO, err.Error()}
	}
	s.killNewProc = kill
	return conn, nil
}

// beginRollbackWindow serves opBeginRollbackWindow. It believes oldPID only before the first configuration is loaded, while the serving
// process is still root.
func (s *privilegedServer) beginRollbackWindow(oldPID int) (err error) {
	s.inRollbackWindow.Store(true)
	if oldPID > 0 && s.lastConfigNum == 0 {
		s.oldProc, err = os.FindProcess(oldPID) // its pidfd never refers to another process
	}
	return err
}

// signalOldProcess serves opSignalOldProcess.
func (s *privilegedServer) signalOldProcess(sig syscall.Signal) error {
	if s.oldProc == nil || (sig != syscall.SIGQUIT && sig != syscall.SIGTERM) {
		return syscall.EPERM
	}
	return s.oldProc.Signal(sig)
}

// setFilesHandedOver gives the pid file and sockets to the new process of an upgrade if on is set, and otherwise takes
// them back. s.mu must be held.
func (s *privilegedServer) setFilesHandedOver(on bool) {
	if on {
		s.handedOverFiles = s.createdFiles
		s.createdFiles = nil
		s.controlSocket = ""
		return
	}
	s.createdFiles = append(s.createdFiles, s.handedOverFiles...)
	s.handedOverFiles = nil
}

// adoptUnixSocketFiles registers the configured Unix sockets for removal at exit, although the old process created them. s.mu
// must be held.
func (s *privilegedServer) adoptUnixSocketFiles(inv *privilegedResources) error {
	s.inRollbackWindow.Store(false)
	var errs []error
	for i := range inv.listens {
		path := inv.listens[i].Unix
		isCreated := slices.ContainsFunc(s.createdFiles, func(f CreatedFile) bool { return f.path == path })
		if path == "" || isCreated || slices.Contains(s.keptSockets, path) {
			continue
		}
		if err := s.removeFileAtExit(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// keepSocketFile serves opKeepSocketFile. s.mu must be held.
func (s *privilegedServer) keepSocketFile(inv *privilegedResources, item uint32) error {
	if int(item) >= len(inv.listens) {
		return syscall.EINVAL
	}
	if path := inv.listens[item].Unix; !slices.Contains(s.keptSockets, path) {
		s.keptSockets = append(s.keptSockets, path)
	}
	return nil
}

// KeepSocketFile excludes a socket of systemd's socket activation from AdoptUnixSocketFiles.
func (c *Client) KeepSocketFile(path string) error {
	if c == nil {
		return nil
	}
	_, _, err := c.requestConfiguredResource(nil, func(inv *privilegedResources) (privRequest, bool) {
		item, named := inv.findListen(&listen.AddressSpec{UnixPath: path})
		return privRequest{Op: opKeepSocketFile, Item: item}, named
	})
	return err
}

// runBinary runs a new binary through the privileged process. op is opTestConfig, or opStartNewProcess, which returns
// the handover connection.
func (c *Client) runBinary(op uint32, path string) (*os.File, error) {
	return c.requestFile(privRequest{Op: op, Item: uint32(len(path))}, path)
}

// SetFilesHandedOver sets whether the sockets and pid file belong to the new process or to this one.
func (c *Client) SetFilesHandedOver(on bool) error {
	op := uint32(opReclaimFiles)
	if on {
		op = opHandOverFiles
	}
	_, err := c.sendOpForNewestConfig(op)
	return err
}

// AdoptUnixSocketFiles takes ownership of the old process's Unix sockets.
func (c *Client) AdoptUnixSocketFiles() error {
	_, err := c.sendOpForNewestConfig(opAdoptUnixSocketFiles)
	return err
}

// TestConfigWithBinary tests the configuration with a new binary, run by the privileged process.
func (c *Client) TestConfigWithBinary(path string) error {
	_, err := c.runBinary(opTestConfig, path)
	return err
}

// StartUpgradeBinary makes the privileged process start a new binary. It returns the handover connection and a function that
// kills the new process.
func (c *Client) StartUpgradeBinary(path string) (conn *os.File, kill func(), err error) {
	conn, err = c.runBinary(opStartNewProcess, path)
	// kill ignores the error: it occurs only if the privileged process is gone, and then this process exits too.
	return conn, func() { _ = c.sendOp(opKillNewProcess, 0) }, err
}

// BeginUpgradeFrom names the old process for SignalOldProcess. Until AdoptUnixSocketFiles, the privileged process then does not remove the
// pid file and sockets, which the old process takes back if the upgrade is rolled back. Call it before LoadConfig.
func (c *Client) BeginUpgradeFrom(oldPID int) error { return c.sendOp(opBeginRollbackWindow, oldPID) }

// SignalOldProcess sends SIGQUIT or SIGTERM to the old process of an upgrade, which may serve as another user.
func (c *Client) SignalOldProcess(pid int, sig syscall.Signal) error {
	err := syscall.Kill(pid, sig)
	if !c.shouldRetryPrivileged(err) {
		return err
	}
	return c.sendOp(opSignalOldProcess, int(sig))
}

// sendOp sends a request that refers to no configuration.
func (c *Client) sendOp(op uint32, item int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _, err := c.call(privRequest{Op: op, Item: uint32(item)})
	return err
}
