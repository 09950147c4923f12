package node

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// What a keeper does when another program takes the place of the one that it works for: see upgrade.go. That one begins with the rights of root, as
// this one did, and gets a keeper of its own.

// oldPID is the pid file of a process that hands over, as nginx names it.
func oldPID(path string) string { return path + ".oldbin" }

// programError is why a program is not started.
type programError struct{ error }

func (*programError) objects() {}

// succeed starts a program as the successor of the serving process, and returns the line to it.
func (k *keep) succeed(path string) (*os.File, error) {
	c, err := startSuccessor(k.opts.Successor, path, k.opts.Supervised)
	if err != nil {
		return nil, &programError{err}
	}
	k.successor = c
	return c.line, nil
}

// pass notes that what this process has made is its successor's, or is its own again. The lock is held.
func (k *keep) pass(on bool) {
	if on {
		k.made, k.passed, k.door = nil, k.made, ""
		return
	}
	k.made, k.passed = append(k.made, k.passed...), nil
}

// adopt has the unix sockets that the configuration names be removed in the end, though a predecessor made them. The lock is held.
func (k *keep) adopt(named *inventory) error {
	k.trial = false
	var errs []error
	for i := range named.listens {
		path := named.listens[i].Unix
		if path == "" || slices.ContainsFunc(k.made, func(f madeFile) bool { return f.path == path }) {
			continue
		}
		if err := k.note(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// runProgram has the keeper run a successor's program, by verbTest or verbSucceed. The latter returns the line to it.
func (k *keeper) runProgram(verb uint32, path string) (*os.File, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, f, err := k.say(keeperRequest{Verb: verb, Item: uint32(len(path))}, path, nil)
	if kept, told := errors.AsType[*keptError](err); told && kept.reason != "" {
		return nil, errors.New(kept.reason)
	}
	return f, err
}

// kill has the keeper end the successor that it started.
func (k *keeper) kill() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, _, err := k.ask(keeperRequest{Verb: verbKill})
	return err
}

// pass tells the keeper that the sockets and the pid file are the successor's, or this process's again.
func (k *keeper) pass(on bool) error {
	if k == nil {
		return nil
	}
	verb := uint32(verbReturn)
	if on {
		verb = verbPass
	}
	_, err := k.newest(verb)
	return err
}

// adopt takes over the unix sockets that a predecessor made.
func (k *keeper) adopt() error {
	if k == nil {
		return nil
	}
	_, err := k.newest(verbAdopt)
	return err
}
