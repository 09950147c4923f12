// Package rollreport defines what "weir upstream roll" tells the cluster about its progress.
//
// The command sends a whole Report whenever a server changes its phase, and once more when it ends. In between, its polls of the usage
// show that it is alive. It must poll at least every few seconds in every phase; see AbandonedAfter.
package rollreport

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// State says whether a roll has ended, and how.
type State string

// The states of a roll.
const (
	Running   State = "running"
	Succeeded State = "succeeded"
	Failed    State = "failed" // also if it was interrupted
	// Abandoned is set only by the cluster, for a running roll that has been silent for AbandonedAfter. Its next report revives it.
	Abandoned State = "abandoned"
)

// AbandonedAfter is how long a running roll may go without polling the usage.
const AbandonedAfter = 20 * time.Second

// Phase is how far a roll has come with one server.
type Phase string

// The phases of a server.
const (
	Pending  Phase = "pending"
	Draining Phase = "draining" // the roll waits until the server is idle
	// Closing makes all nodes close the server's WebSockets and event streams, spread over Report.CloseOverMS from the moment that they
	// learn of it. The admin state of all its addresses must be "down" before this phase is reported, because a client that reconnects
	// returns to a server that only drains. The nodes stop closing when the phase ends, so it should last until the server has no request
	// in flight, or for a few seconds more than CloseOverMS.
	Closing    Phase = "closing"
	Stopping   Phase = "stopping"   // it is down, and its last requests end
	Restarting Phase = "restarting" // the command runs
	Starting   Phase = "starting"   // the roll waits until it is ready
	// Restarted means that the server has its former admin state again. It then gets the clients that the roll moves.
	Restarted    Phase = "restarted"
	Skipped      Phase = "skipped"
	ServerFailed Phase = "failed"
	Reverting    Phase = "reverting" // from its drain until it is ready again
	Reverted     Phase = "reverted"
)

// Phases returns all phases.
func Phases() []Phase {
	return []Phase{Pending, Draining, Closing, Stopping, Restarting, Starting, Restarted, Skipped, ServerFailed, Reverting, Reverted}
}

// InProgress reports whether a roll is working on a server in phase p.
func (p Phase) InProgress() bool {
	return slices.Contains([]Phase{Draining, Closing, Stopping, Restarting, Starting, Reverting}, p)
}

// The limits of a Report.
const (
	MaxAddresses = 10000 // of all servers together
	MaxUpstreams = 1000
	MaxCloseOver = 24 * time.Hour
	// MaxReasonLen is the length in bytes at which the cluster cuts a reason. It also replaces characters that are not printable.
	MaxReasonLen = 500

	maxAddressLen = 300
)

// Report is the progress of one roll.
type Report struct {
	ID string `json:"id"` // as in its polls of the usage
	// Upstreams holds the keys of the upstreams in which the roll changes its servers. The cluster puts the one in the path first.
	Upstreams   []string `json:"upstreams"`
	State       State    `json:"state"`
	Reason      string   `json:"reason,omitempty"` // why it has failed
	CloseOverMS int64    `json:"close_over_ms,omitempty"`
	Servers     []Server `json:"servers"` // in the order of restart
}

// Server is what one run of the roll's command restarts: a process, or all processes of a host.
type Server struct {
	// Addresses are spelled as in the usage. If the server has returned at other addresses, these are the new ones.
	Addresses []string `json:"addresses"`
	Phase     Phase    `json:"phase"`
	Reason    string   `json:"reason,omitempty"` // why it was skipped, or has failed
}

// Roll is the last Report of an upstream, with what the cluster adds.
type Roll struct {
	Report
	Actor     string    `json:"actor"`
	StartedAt time.Time `json:"started_at"`
	UpdatedAt time.Time `json:"updated_at"` // of a roll that has ended, this is its end
}

var idPattern = regexp.MustCompile(`^[0-9A-Za-z_-]{1,32}$`)

// Validate checks a report that a command has sent.
func (r *Report) Validate() error {
	switch {
	case !idPattern.MatchString(r.ID):
		return errors.New(`"id" must be 1 to 32 letters, digits, "_" or "-"`)
	case !slices.Contains([]State{Running, Succeeded, Failed}, r.State):
		return fmt.Errorf("invalid state %q: want running, succeeded or failed", r.State)
	case r.CloseOverMS < 0 || r.CloseOverMS > MaxCloseOver.Milliseconds():
		return fmt.Errorf(`"close_over_ms" must be from 0 to %d`, MaxCloseOver.Milliseconds())
	case len(r.Upstreams) > MaxUpstreams:
		return fmt.Errorf("a roll can report at most %d upstreams", MaxUpstreams)
	}
	addresses := 0
	for i := range r.Servers {
		if err := r.Servers[i].validate(); err != nil {
			return fmt.Errorf("server %d: %w", i+1, err)
		}
		addresses += len(r.Servers[i].Addresses)
	}
	if addresses > MaxAddresses {
		return fmt.Errorf("a roll can report at most %d addresses", MaxAddresses)
	}
	return nil
}

func (s *Server) validate() error {
	if !slices.Contains(Phases(), s.Phase) {
		return fmt.Errorf("invalid phase %q", s.Phase)
	}
	if len(s.Addresses) == 0 {
		return errors.New(`"addresses" is empty`)
	}
	for _, address := range s.Addresses {
		if address == "" || len(address) > maxAddressLen || strings.ContainsFunc(address, func(r rune) bool { return !unicode.IsPrint(r) }) {
			return fmt.Errorf("invalid address %.100q", address)
		}
	}
	return nil
}

// Count returns the number of servers in a phase.
func (r *Report) Count(phase Phase) (n int) {
	for i := range r.Servers {
		if r.Servers[i].Phase == phase {
			n++
		}
	}
	return n
}
