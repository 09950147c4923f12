package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"
)

// Process controls the process behind a control socket. Its methods block until the command has finished or failed. The
// user argument identifies the caller.
type Process interface {
	// Reload reads the configuration files and activates them.
	Reload(user string) error
	// Reopen reopens the log files.
	Reopen(user string) error
	// Drain directs clients to other nodes, but still serves those that arrive. Up ends draining.
	Drain(user string) error
	Up(user string) error
	// Upgrade replaces this process with a new binary.
	Upgrade(user string, u Upgrade) (Upgraded, error)
	// StopOld stops the old process that this one replaced in an upgrade, if it is still running.
	StopOld(user string, d StopOldRequest) error
}

// StopOldRequest selects how the old process stops after an upgrade.
type StopOldRequest struct {
	// AtOnce closes its connections immediately. Otherwise it finishes serving them, and only stops standing by for a
	// rollback.
	AtOnce bool `json:"at_once"`
}

// Upgrade holds the options of a binary upgrade.
type Upgrade struct {
	// Binary is the path of the new binary. The default is the path by which the running process was started.
	Binary string `json:"binary,omitempty"`
	// Within is how long the new process may take to start serving, and Watch how long the old one then stands by for a
	// rollback. Both are Go durations, or empty for the default.
	Within string `json:"within,omitempty"`
	Watch  string `json:"watch,omitempty"`
}

// Defaults for Upgrade.Within and Upgrade.Watch.
const (
	DefaultUpgradeTimeout = time.Minute
	DefaultUpgradeWatch   = 10 * time.Second
)

// Durations parses and validates Within and Watch.
func (u *Upgrade) Durations() (within, watch time.Duration, err error) {
	within, watch = DefaultUpgradeTimeout, DefaultUpgradeWatch
	for _, t := range []struct {
		name, text string
		to         *time.Duration
	}{{"within", u.Within, &within}, {"watch", u.Watch, &watch}} {
		if t.text == "" {
			continue
		}
		if *t.to, err = time.ParseDuration(t.text); err != nil || *t.to <= 0 || *t.to > maxUpgradeDuration {
			return 0, 0, &Failure{Code: BadRequest, Text: fmt.Sprintf("%s=%q is no time up to %s", t.name, t.text, maxUpgradeDuration)}
		}
	}
	return within, watch, nil
}

// maxUpgradeDuration limits Upgrade.Within and Upgrade.Watch.
const maxUpgradeDuration = time.Hour

// Upgraded describes a completed upgrade.
type Upgraded struct {
	Before Program `json:"before"`
	After  Program `json:"after"`
}

// Program identifies a running weir process.
type Program struct {
	Version string `json:"version"`
	PID     int    `json:"pid"`
}

// CommandFailed is the error code of a Process command that failed.
const CommandFailed Code = "NotDone"

func (s *Socket) reload(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.runProcessCommand(r, s.o.Process.Reload)
}

func (s *Socket) reopen(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.runProcessCommand(r, s.o.Process.Reopen)
}

func (s *Socket) drain(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.runProcessCommand(r, s.o.Process.Drain)
}

func (s *Socket) up(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.runProcessCommand(r, s.o.Process.Up)
}

func (s *Socket) stopOld(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	var d StopOldRequest
	if err := decode(r.Body, &d); err != nil {
		return 0, nil, err
	}
	return s.runProcessCommand(r, func(user string) error { return s.o.Process.StopOld(user, d) })
}

func (s *Socket) runProcessCommand(r *http.Request, do func(user string) error) (int, any, error) {
	if _, err := parseQuery(r); err != nil {
		return 0, nil, err
	}
	user, _ := r.Context().Value(userKey{}).(string)
	if err := do(user); err != nil {
		return 0, nil, &Failure{Code: CommandFailed, Text: err.Error()}
	}
	return http.StatusOK, struct{}{}, nil
}

func (s *Socket) upgrade(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	var u Upgrade
	if _, err := parseQuery(r); err != nil {
		return 0, nil, err
	}
	if err := decode(r.Body, &u); err != nil {
		return 0, nil, err
	}
	if _, _, err := u.Durations(); err != nil {
		return 0, nil, err
	}
	if u.Binary != "" && !filepath.IsAbs(u.Binary) {
		return 0, nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("binary=%q does not begin with /", u.Binary)}
	}
	user, _ := r.Context().Value(userKey{}).(string)
	result, err := s.o.Process.Upgrade(user, u)
	if err != nil {
		return 0, nil, &Failure{Code: CommandFailed, Text: err.Error()}
	}
	return http.StatusOK, result, nil
}

// IsResponsive reports whether the process sends any response, even an error, within the timeout.
func (c *Client) IsResponsive(within time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	_, err := c.do(ctx, http.MethodGet, "/v1/", nil, nil)
	return err == nil || ctx.Err() == nil || errors.As(err, new(*UnreachableError)) // no socket, as during an upgrade
}

// Reload makes the process reload its configuration, and returns when the new one is active.
func (c *Client) Reload(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/reload", nil)
	return err
}

// Upgrade replaces the running process with the given binary, by default the path by which it was started. It returns
// when the new process is serving and the watch period has passed. On error the old process keeps serving.
func (c *Client) Upgrade(ctx context.Context, binary string) (Upgraded, error) {
	return c.UpgradeWithOptions(ctx, Upgrade{Binary: binary})
}

// UpgradeWithOptions is like Upgrade, but accepts all options.
func (c *Client) UpgradeWithOptions(ctx context.Context, u Upgrade) (result Upgraded, err error) {
	_, err = c.do(ctx, http.MethodPost, "/v1/process/upgrade", u, &result)
	return result, err
}

// Reopen makes the process reopen its log files.
func (c *Client) Reopen(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/reopen", nil)
	return err
}

// StopOld makes the process stop the old process of an upgrade, and returns when the old one has handed everything
// over.
func (c *Client) StopOld(ctx context.Context, d StopOldRequest) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/dismiss", d)
	return err
}

// Drain makes the process direct clients to other nodes. It still serves those that arrive.
func (c *Client) Drain(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/drain", nil)
	return err
}

// Up ends draining.
func (c *Client) Up(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/up", nil)
	return err
}
