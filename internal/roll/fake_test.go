package roll

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/idle"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	untilIdle     = 30 * time.Second
	sessionLength = time.Minute
	startupTime   = 4 * time.Second
	checkInterval = 5 * time.Second
)

// fakeServer has users until sessionLength after its last new client.
type fakeServer struct {
	address   string
	admin     AdminState
	backup    bool
	unhealthy bool
	withdrawn bool
	webSocket bool
	usedUntil time.Time
	startsAt  time.Time // it does not work before this
}

func (s *fakeServer) state() string {
	switch {
	case s.admin.State == "down":
		return stateDown
	case s.unhealthy:
		return "unhealthy"
	case s.admin.State == "drain", s.withdrawn:
		return stateDraining
	}
	return stateUp
}

// fakeUpstream is an Upstream on fake time. It fails the test if a roll takes its last server, or restores one too early.
type fakeUpstream struct {
	t *testing.T

	mu             sync.Mutex
	servers        []*fakeServer
	revision       int
	unknown        []string
	hasNoChecks    bool
	outageEnd      time.Time
	portsOpenAt    time.Time // until then, all nodes are starting
	losesResponses bool
	rollSeenAt     map[string]time.Time
	restarts       []string // an address with "!" had users
	maxTaken       int
}

func newFakeUpstream(t *testing.T, addresses ...string) *fakeUpstream {
	f := &fakeUpstream{t: t, rollSeenAt: map[string]time.Time{}}
	for _, address := range addresses {
		f.servers = append(f.servers, &fakeServer{address: address})
	}
	return f
}

func (f *fakeUpstream) server(address string) *fakeServer {
	return f.servers[slices.IndexFunc(f.servers, func(s *fakeServer) bool { return s.address == address })]
}

// after makes a change at a later time.
func (f *fakeUpstream) after(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		change()
		f.revision++
	})
}

func (f *fakeUpstream) Usage(ctx context.Context, server, rollID string) (idle.UpstreamUsage, error) {
	defer tick.Sleep(ctx, time.Millisecond) // another roll may act before this one does
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Now().Before(f.outageEnd) {
		return idle.UpstreamUsage{}, &TemporaryError{Err: errors.New("connection refused")}
	}
	u := idle.UpstreamUsage{Name: "app", ETag: strconv.Itoa(f.revision), HasHealthChecks: !f.hasNoChecks, RollAgesMS: map[string]int64{}}
	if rollID != "" {
		f.rollSeenAt[rollID] = time.Now()
	}
	for id, at := range f.rollSeenAt {
		u.RollAgesMS[id] = time.Since(at).Milliseconds()
	}
	for _, s := range f.servers {
		if server == "" || server == s.address {
			u.Servers = append(u.Servers, f.usageOf(s))
			u.Status = u.Servers[0].Status
		}
	}
	return u, nil
}

func (f *fakeUpstream) usageOf(s *fakeServer) idle.ServerUsage {
	if s.state() == stateUp {
		s.usedUntil = time.Now().Add(sessionLength)
	}
	usage := idle.ServerUsage{Address: s.address, Backup: s.backup, AdminState: s.admin.State, AdminStateReason: s.admin.Reason}
	usage.Removed = s.withdrawn
	usage.Status = idle.Status{IdleMS: max(time.Since(s.usedUntil), 0).Milliseconds(), Unknown: f.unknown}
	if s.webSocket {
		usage.Status = usage.Merge(idle.Status{InFlight: 1})
	}
	view := idle.NodeView{State: s.state(), RunsChecks: true}
	checkedAt := time.Now().Truncate(checkInterval)
	wasStarting := checkedAt.Before(s.startsAt) && !checkedAt.Before(s.startsAt.Add(-startupTime))
	if !wasStarting && !s.unhealthy {
		view.PassedCheckAgeMS = new(time.Since(checkedAt).Milliseconds())
	}
	if !time.Now().Before(f.portsOpenAt) {
		usage.Nodes = map[string]idle.NodeView{"lb1": view, "lb3": view}
	}
	return usage
}

func (f *fakeUpstream) SetAdminState(_ context.Context, address string, state AdminState, etag string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if etag != strconv.Itoa(f.revision) {
		return &TemporaryError{Err: errors.New("precondition failed")}
	}
	f.revision++
	s := f.server(address)
	wasUp := s.state() == stateUp
	s.admin = AdminState{State: strings.TrimPrefix(state.State, "none"), Reason: state.Reason}
	if s.state() != stateDown && time.Now().Before(s.startsAt) {
		f.t.Errorf("%s gets requests before it has started", address)
	}
	taken := slices.DeleteFunc(slices.Clone(f.servers), func(s *fakeServer) bool { return s.state() == stateUp })
	f.maxTaken = max(f.maxTaken, len(taken))
	if wasUp && len(taken) == len(f.servers) {
		f.t.Errorf("%s was the last available server", address)
	}
	if f.losesResponses {
		return &TemporaryError{Err: errors.New("outcome unknown")}
	}
	return nil
}

func (f *fakeUpstream) Connect(_ context.Context, address string) (idle.Connection, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return idle.Connection{Connected: !time.Now().Before(f.server(address).startsAt), Reason: "refused"}, nil
}

func (f *fakeUpstream) restart(_ context.Context, address string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.server(address)
	if s.webSocket || time.Since(s.usedUntil) < untilIdle || s.state() != stateDown {
		address += "!"
	}
	f.restarts = append(f.restarts, address)
	s.webSocket = false
	s.unhealthy = false
	s.startsAt = time.Now().Add(startupTime)
	return nil
}

func (f *fakeUpstream) options() Options {
	return Options{
		WaitOptions:  WaitOptions{UntilIdle: untilIdle, Timeout: 3 * time.Minute, Progress: func(string) {}},
		ReadyTimeout: time.Minute,
		Parallel:     1,
		Restart:      f.restart,
	}
}

// expect checks a roll's error, the restarts so far, and the servers that have an admin state.
func (f *fakeUpstream) expect(err error, wantErr, restarts, adminStates string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
		f.t.Errorf("got the error %v, want %q", err, wantErr)
	}
	if got := strings.Join(f.restarts, " "); got != restarts {
		f.t.Errorf("restarted %q, want %q", got, restarts)
	}
	var states []string
	for _, s := range f.servers {
		if s.admin.State != "" {
			states = append(states, fmt.Sprintf("%s=%s (%s)", s.address, s.admin.State, s.admin.Reason))
		}
	}
	if got := strings.Join(states, ", "); got != adminStates {
		f.t.Errorf("admin states %q, want %q", got, adminStates)
	}
}
