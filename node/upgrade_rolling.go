package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/weir-lb/weir/node/control"
)

// The CLI drives a rolling upgrade through one node, which forwards the commands to the others. No binary is
// transferred: a command names a file on the target node.

// rpcProcess returns control.ProcessStatus and optionally carries a control.UpgradeRequest.
const rpcProcess = "process"

// upgrader runs this node's step of a rolling upgrade and tracks its status.
type upgrader struct {
	process    control.Process
	testConfig func(binaryPath string) error
	binary     string // path that this process was started by

	mu     sync.Mutex
	status control.ProcessStatus
}

func newUpgrader(n *Node) *upgrader {
	return &upgrader{process: n, testConfig: n.testConfig, binary: n.opts.Binary, status: control.ProcessStatus{Program: control.Program{Version: n.opts.Version, PID: os.Getpid()}}}
}

// handle starts the requested upgrade, if any, and returns the process's status.
func (s *upgrader) handle(order *control.UpgradeRequest) (control.ProcessStatus, error) {
	var err error
	if order != nil { // outside the lock: a test may take long
		if binaryPath := cmp.Or(order.Binary, s.binary); order.Check {
			err = s.testConfig(binaryPath)
		} else if _, err = checkBinary(binaryPath); errors.Is(err, fs.ErrPermission) {
			err = nil // the privileged process may be able to read it
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if order == nil {
		return s.status, nil
	}
	switch {
	case s.status.Upgrading:
		return s.status, &control.Failure{Code: control.Conflict, Text: "an upgrade is under way already"}
	case err != nil:
		return s.status, &control.Failure{Code: control.BadParameter, Text: err.Error()}
	case order.Check:
		return s.status, nil
	}
	s.status.Upgrading, s.status.Failed = true, ""
	go func() { // on success, ends with the process
		_, err := s.process.Upgrade(order.Actor, order.Upgrade)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.status.Upgrading = false; err != nil {
			s.status.Failed = err.Error()
		}
	}()
	return s.status, nil
}

// ProcessStatus implements control.Node.
func (o *adminService) ProcessStatus(ctx context.Context, node string, order *control.UpgradeRequest) (now control.ProcessStatus, err error) {
	at, err := o.findMember(node)
	if err != nil {
		return now, err
	}
	if at.Self {
		return o.upgrader.handle(order)
	}
	body, err := json.Marshal(order)
	if err == nil {
		err = o.callMember(ctx, at, rpcProcess, body, &now)
	}
	return now, err
}

// handleProcess serves rpcProcess.
func (o *adminService) handleProcess(body string) (control.ProcessStatus, error) {
	var order *control.UpgradeRequest
	if err := json.Unmarshal([]byte(body), &order); err != nil {
		return control.ProcessStatus{}, fmt.Errorf("an order that this version does not understand: %w", err)
	}
	if order != nil {
		order.Actor += " on another node"
	}
	return o.upgrader.handle(order)
}
