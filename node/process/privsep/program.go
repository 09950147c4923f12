package privsep

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/process/fdpass"
)

// The privileged process runs the programs of local_check and notify. Each run has a connection of its own, which carries a hook.Input
// and then a programResult. Closing it kills the program.

type programResult struct {
	Output string
	Error  string
}

const (
	// maxRunningPrograms allows for all programs of two configurations.
	maxRunningPrograms = 4 * config.MaxPrograms
	// maxEncodedInput exceeds the JSON of the largest hook.Input.
	maxEncodedInput = 4 * hook.MaxStdin
)

var errProgramNotConfigured = errors.New("the configuration no longer names the program")

// CheckProgram returns an error if RunProgram would refuse a program of the most recently loaded configuration.
func (c *Client) CheckProgram(h host.Host, p *config.Program) error {
	switch {
	case h.IsSimulated(): // its programs are not files
		return nil
	case c == nil:
		return hook.CheckProgram(p.Path)
	}
	_, err := c.requestProgram(opCheckProgram, p)
	return err
}

// RunProgram runs a configured program as the user that started weir, and returns the end of its output. It kills the program when ctx
// is done.
func (c *Client) RunProgram(ctx context.Context, h host.Host, p *config.Program, in hook.Input) (output string, err error) {
	if c == nil || h.IsSimulated() {
		return runProgram(ctx, h, p, in)
	}
	done := make(chan programResult, 1)
	go func() { // the request may wait behind a file read that blocks
		result, err := c.runPrivileged(ctx, p, in)
		if err != nil {
			result.Error = err.Error()
		}
		done <- result
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case result := <-done:
		if result.Error != "" {
			return result.Output, errors.New(result.Error)
		}
		return result.Output, nil
	}
}

func (c *Client) runPrivileged(ctx context.Context, p *config.Program, in hook.Input) (result programResult, err error) {
	conn, err := c.requestProgram(opRunProgram, p)
	if err != nil {
		return result, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := errors.Join(ctx.Err(), in.Check()); err != nil {
		return result, err
	}
	if err := json.NewEncoder(conn).Encode(in); err != nil {
		return result, err
	}
	err = json.NewDecoder(conn).Decode(&result)
	return result, err
}

// requestProgram sends a request for p, as an item of the newest configuration that has it.
func (c *Client) requestProgram(op uint32, p *config.Program) (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, loaded := range slices.Backward(c.loadedConfigs) {
		item := slices.IndexFunc(loaded.resources.programs, func(other *config.Program) bool {
			return other.SameCommand(p) && other.Timeout == p.Timeout
		})
		if item < 0 {
			continue
		}
		_, f, err := c.roundTrip(privRequest{Op: op, Load: loaded.configNumber, Item: uint32(item)}, "", nil)
		remote, isRemote := errors.AsType[*privilegedOpError](err)
		switch {
		case isRemote && remote.reason != "":
			return nil, errors.New(remote.reason)
		case !errors.Is(err, syscall.ESTALE): // that of a failed reload may have been dropped
			return f, err
		}
	}
	return nil, errProgramNotConfigured
}

func runProgram(ctx context.Context, h host.Host, p *config.Program, in hook.Input) (output string, err error) {
	if err := in.Check(); err != nil {
		return "", err
	}
	if !h.IsSimulated() {
		if err := hook.CheckProgram(p.Path); err != nil {
			return "", err
		}
	}
	return h.RunHook(ctx, hook.Command{
		Path:       p.Path,
		Args:       p.Args,
		Env:        append([]string{hook.DefaultPath}, in.Env...),
		Stdin:      in.Stdin,
		Timeout:    p.Timeout,
		KillOnExit: true,
	})
}

// handleProgramRequest executes opCheckProgram or opRunProgram.
func (s *privilegedServer) handleProgramRequest(inv *privilegedResources, req *privRequest) (*os.File, error) {
	if req.Item >= uint32(len(inv.programs)) {
		return nil, syscall.EINVAL
	}
	p := inv.programs[req.Item]
	if req.Op == opCheckProgram {
		if err := hook.CheckProgram(p.Path); err != nil {
			return nil, &errnoWithMessage{syscall.EIO, err.Error()}
		}
		return nil, nil
	}
	if s.runningPrograms.Load() >= maxRunningPrograms {
		return nil, &errnoWithMessage{syscall.EAGAIN, "too many programs are running"}
	}
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM | syscall.SOCK_NONBLOCK)
	if err != nil {
		return nil, err
	}
	s.runningPrograms.Add(1)
	go func() {
		defer s.runningPrograms.Add(-1)
		defer ours.Close()
		serveProgram(ours, p)
	}()
	return theirs, nil
}

func serveProgram(conn io.ReadWriter, p *config.Program) {
	var in hook.Input
	if json.NewDecoder(io.LimitReader(conn, maxEncodedInput)).Decode(&in) != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, conn) // returns when either side closes the connection
	}()
	output, err := runProgram(ctx, host.Host{}, p, in)
	result := programResult{Output: output}
	if err != nil {
		result.Error = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(result) // fails if the serving process no longer waits
}
