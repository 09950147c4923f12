package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"
)

// Process is the process behind a control socket. Its methods return when what
// they are asked for is done; an error says why it is not. User is who asks.
type Process interface {
	// Reload puts the configuration in force as its files are now.
	Reload(user string) error
	// Reopen opens the log files anew.
	Reopen(user string) error
	// Drain sends clients elsewhere while those who come are served, and Up ends that.
	Drain(user string) error
	Up(user string) error
	// Upgrade has a new program take the place of this one.
	Upgrade(user string, u Upgrade) (Upgraded, error)
	// Dismiss ends the process that this one has taken the place of in an upgrade, if it is there still.
	Dismiss(user string, d Dismissal) error
}

// Dismissal says how the process of before ends.
type Dismissal struct {
	// AtOnce closes the connections that it has; else it serves them to their end, and only stands by no more.
	AtOnce bool `json:"at_once"`
}

// Upgrade says how a new program takes over.
type Upgrade struct {
	// Binary is its path; empty: that by which the one that runs was started.
	Binary string `json:"binary,omitempty"`
	// Within is how long it may take until it serves, and Watch how long the old one stands by after that, as Go writes times; empty: as long
	// as is usual.
	Within string `json:"within,omitempty"`
	Watch  string `json:"watch,omitempty"`
}

// The usual times of an upgrade.
const (
	UpgradeWithin = time.Minute
	UpgradeWatch  = 10 * time.Second
)

// Times returns Within and Watch.
func (u *Upgrade) Times() (within, watch time.Duration, err error) {
	within, watch = UpgradeWithin, UpgradeWatch
	for _, t := range []struct {
		name, text string
		to         *time.Duration
	}{{"within", u.Within, &within}, {"watch", u.Watch, &watch}} {
		if t.text == "" {
			continue
		}
		if *t.to, err = time.ParseDuration(t.text); err != nil || *t.to <= 0 || *t.to > maxUpgrade {
			return 0, 0, &Failure{Code: BadRequest, Text: fmt.Sprintf("%s=%q is no time up to %s", t.name, t.text, maxUpgrade)}
		}
	}
	return within, watch, nil
}

// maxUpgrade bounds the times of an upgrade.
const maxUpgrade = time.Hour

// Upgraded tells of an upgrade that is done.
type Upgraded struct {
	Before Program `json:"before"`
	After  Program `json:"after"`
}

// Program is a weir that runs.
type Program struct {
	Version string `json:"version"`
	PID     int    `json:"pid"`
}

// NotDone is the code of what a process was told, and could not do.
const NotDone Code = "NotDone"

func (s *Socket) reload(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.tell(r, s.o.Process.Reload)
}

func (s *Socket) reopen(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.tell(r, s.o.Process.Reopen)
}

func (s *Socket) drain(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.tell(r, s.o.Process.Drain)
}

func (s *Socket) up(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	return s.tell(r, s.o.Process.Up)
}

func (s *Socket) dismiss(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	var d Dismissal
	if err := decode(r.Body, &d); err != nil {
		return 0, nil, err
	}
	return s.tell(r, func(user string) error { return s.o.Process.Dismiss(user, d) })
}

func (s *Socket) tell(r *http.Request, do func(user string) error) (int, any, error) {
	if _, err := arguments(r); err != nil {
		return 0, nil, err
	}
	user, _ := r.Context().Value(userKey{}).(string)
	if err := do(user); err != nil {
		return 0, nil, &Failure{Code: NotDone, Text: err.Error()}
	}
	return http.StatusOK, struct{}{}, nil
}

func (s *Socket) upgrade(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	var u Upgrade
	if _, err := arguments(r); err != nil {
		return 0, nil, err
	}
	if err := decode(r.Body, &u); err != nil {
		return 0, nil, err
	}
	if _, _, err := u.Times(); err != nil {
		return 0, nil, err
	}
	if u.Binary != "" && !filepath.IsAbs(u.Binary) {
		return 0, nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("binary=%q does not begin with /", u.Binary)}
	}
	user, _ := r.Context().Value(userKey{}).(string)
	done, err := s.o.Process.Upgrade(user, u)
	if err != nil {
		return 0, nil, &Failure{Code: NotDone, Text: err.Error()}
	}
	return http.StatusOK, done, nil
}

// Answers tells whether the process answers anything at all in a time, be it that it has nothing to say.
func (c *Client) Answers(within time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	_, err := c.ask(ctx, http.MethodGet, "/v1/", nil, nil)
	return err == nil || ctx.Err() == nil || errors.As(err, new(*UnreachableError)) // no socket, as during an upgrade
}

// Reload has the process take the configuration as its files are now, and returns
// when that is in force.
func (c *Client) Reload(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/reload", nil)
	return err
}

// Upgrade has the program at a path take the place of the one that runs, without a path the one by which that was started. It returns when
// the new one serves and has been watched for a while. An error says why the old one goes on.
func (c *Client) Upgrade(ctx context.Context, binary string) (Upgraded, error) {
	return c.UpgradeBy(ctx, Upgrade{Binary: binary})
}

// UpgradeBy is Upgrade with all that can be said.
func (c *Client) UpgradeBy(ctx context.Context, u Upgrade) (done Upgraded, err error) {
	_, err = c.ask(ctx, http.MethodPost, "/v1/process/upgrade", u, &done)
	return done, err
}

// Reopen has the process open its log files anew.
func (c *Client) Reopen(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/reopen", nil)
	return err
}

// Dismiss has the process end the one of before, and returns when that has left everything to it.
func (c *Client) Dismiss(ctx context.Context, d Dismissal) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/dismiss", d)
	return err
}

// Drain has the process send clients elsewhere, while those who come are served.
func (c *Client) Drain(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/drain", nil)
	return err
}

// Up ends Drain.
func (c *Client) Up(ctx context.Context) error {
	_, err := c.write(ctx, http.MethodPost, "/v1/process/up", nil)
	return err
}
