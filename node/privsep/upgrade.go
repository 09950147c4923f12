package privsep

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"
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
		if path == "" || slices.ContainsFunc(s.createdFiles, func(f CreatedFile) bool { return f.path == path }) {
			continue
		}
		if err := s.removeFileAtExit(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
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
	return conn, func() { _ = c.sendOp(opKillNewProcess) }, err
}

// BeginRollbackWindow keeps the privileged process from removing the pid file and sockets, which the old process takes
// back if the upgrade is rolled back. This lasts until AdoptUnixSocketFiles.
func (c *Client) BeginRollbackWindow() error { return c.sendOp(opBeginRollbackWindow) }

// sendOp sends a request without arguments.
func (c *Client) sendOp(op uint32) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _, err := c.call(privRequest{Op: op})
	return err
}
