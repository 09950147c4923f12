package node

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// The privileged process's part in a binary upgrade; see upgrade.go. The new process starts as root, as this one did,
// and gets its own privileged process.

// oldPIDPath returns the name of the old process's pid file, as in nginx.
func oldPIDPath(path string) string { return path + ".oldbin" }

// binaryError reports why a binary was not started.
type binaryError struct{ error }

func (*binaryError) isDenial() {}

// startNewProcess starts the new binary and returns the handover connection to it.
func (k *privsepServer) startNewProcess(path string) (*os.File, error) {
	c, err := startNewProcess(k.opts.UpgradeCommand, path, k.opts.Supervised)
	if err != nil {
		return nil, &binaryError{err}
	}
	k.newProc = c
	return c.conn, nil
}

// setHandedOver transfers the created files to the new process, or takes them back. k.mu must be held.
func (k *privsepServer) setHandedOver(on bool) {
	if on {
		k.created, k.handedOver, k.controlSocket = nil, k.created, ""
		return
	}
	k.created, k.handedOver = append(k.created, k.handedOver...), nil
}

// adoptSockets registers the configured Unix sockets for removal at exit, although the old process created them. k.mu
// must be held.
func (k *privsepServer) adoptSockets(inv *inventory) error {
	k.onProbation = false
	var errs []error
	for i := range inv.listens {
		path := inv.listens[i].Unix
		if path == "" || slices.ContainsFunc(k.created, func(f ownedFile) bool { return f.path == path }) {
			continue
		}
		if err := k.trackFile(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// runBinary runs a new binary through the privileged process. op is opTestConfig, or opStartNewProcess, which returns
// the handover connection.
func (k *privsepClient) runBinary(op uint32, path string) (*os.File, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, f, err := k.roundTrip(privsepRequest{Verb: op, Item: uint32(len(path))}, path, nil)
	if privErr, isPrivErr := errors.AsType[*privsepError](err); isPrivErr && privErr.reason != "" {
		return nil, errors.New(privErr.reason)
	}
	return f, err
}

// killNewProcess makes the privileged process kill the new process that it started.
func (k *privsepClient) killNewProcess() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, _, err := k.call(privsepRequest{Verb: opKillNewProcess})
	return err
}

// setHandedOver sets whether the sockets and pid file belong to the new process or to this one.
func (k *privsepClient) setHandedOver(on bool) error {
	if k == nil {
		return nil
	}
	op := uint32(opReclaimFiles)
	if on {
		op = opHandOverFiles
	}
	_, err := k.callForNewest(op)
	return err
}

// adoptSockets takes ownership of the old process's Unix sockets.
func (k *privsepClient) adoptSockets() error {
	if k == nil {
		return nil
	}
	_, err := k.callForNewest(opAdoptSockets)
	return err
}
