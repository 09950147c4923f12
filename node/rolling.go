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

// A rolling restart is led by a command, which asks one node; that one passes the orders on. No program travels: an order names
// a file that is on the node.

// verbProcess asks for control.Running, perhaps with a control.UpgradeOrder.
const verbProcess = "process"

// succession is the way in which other programs take the place of this one.
type succession struct {
	process    control.Process
	testConfig func(program string) error
	program    string // by which this one was started

	mu  sync.Mutex
	now control.Running
}

func newSuccession(n *Node) *succession {
	return &succession{process: n, testConfig: n.testConfig, program: n.opts.Program, now: control.Running{Program: control.Program{Version: n.opts.Version, PID: os.Getpid()}}}
}

// follow begins what an order says, if there is one, and returns the process as it is.
func (s *succession) follow(order *control.UpgradeOrder) (control.Running, error) {
	var err error
	if order != nil { // outside the lock: a test may take long
		if program := cmp.Or(order.Binary, s.program); order.Check {
			err = s.testConfig(program)
		} else if _, err = checkProgram(program); errors.Is(err, fs.ErrPermission) {
			err = nil // the keeper may read it
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if order == nil {
		return s.now, nil
	}
	switch {
	case s.now.Upgrading:
		return s.now, &control.Failure{Code: control.Conflict, Text: "an upgrade is under way already"}
	case err != nil:
		return s.now, &control.Failure{Code: control.BadParameter, Text: err.Error()}
	case order.Check:
		return s.now, nil
	}
	s.now.Upgrading, s.now.Failed = true, ""
	go func() { // which ends with the process, if all goes well
		_, err := s.process.Upgrade(order.Actor, order.Upgrade)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.now.Upgrading = false; err != nil {
			s.now.Failed = err.Error()
		}
	}()
	return s.now, nil
}

// Running implements control.Node.
func (o *operator) Running(ctx context.Context, node string, order *control.UpgradeOrder) (now control.Running, err error) {
	at, err := o.memberOf(node)
	if err != nil {
		return now, err
	}
	if at.Self {
		return o.succession.follow(order)
	}
	body, err := json.Marshal(order)
	if err == nil {
		err = o.askMember(ctx, at, verbProcess, body, &now)
	}
	return now, err
}

// answerProcess is Running on behalf of another node.
func (o *operator) answerProcess(body string) (control.Running, error) {
	var order *control.UpgradeOrder
	if err := json.Unmarshal([]byte(body), &order); err != nil {
		return control.Running{}, fmt.Errorf("an order that this version does not understand: %w", err)
	}
	if order != nil {
		order.Actor += " on another node"
	}
	return o.succession.follow(order)
}
