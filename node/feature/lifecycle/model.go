package lifecycle

import (
	"net/netip"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// ConfigIdentity identifies the configuration that a node runs.
type ConfigIdentity struct {
	File    string `json:"file"`
	Digest  string `json:"digest"` // hash of the text of all configuration files
	PIDFile string `json:"pid_file,omitempty"`
}

// ExplainRequest describes the HTTP request that ExplainEndpoint traces.
type ExplainRequest struct {
	Method string     `json:"method"`
	URL    string     `json:"url"`
	Header []string   `json:"headers,omitempty"` // each element has the form "Name: value"
	Client netip.Addr `json:"client,omitzero"`
}

// ToBalancerRequest converts q to the type of package lb.
func (q ExplainRequest) ToBalancerRequest() lb.ExplainRequest {
	return lb.ExplainRequest{Method: q.Method, URL: q.URL, Header: q.Header, Client: q.Client}
}

// ReloadResult is the result of a successful reload.
type ReloadResult struct {
	NotApplied []string `json:"not_applied,omitempty"` // what the reload left unchanged, and how to change it
}

// StopOldProcessRequest selects how the old process stops after an upgrade.
type StopOldProcessRequest struct {
	// Immediate makes the old process close its client connections. Otherwise it finishes serving them, but is no
	// longer available for a rollback.
	Immediate bool `json:"immediate"`
}

// ProcessInfo identifies a running weir process.
type ProcessInfo struct {
	Version string `json:"version"`
	PID     int    `json:"pid"`
	Build   string `json:"build,omitempty"` // empty if unknown
}

// ProcessStatus describes the process of a node.
type ProcessStatus struct {
	ProcessInfo
	Upgrading    bool   `json:"upgrading,omitempty"`
	UpgradeError string `json:"upgrade_error,omitempty" wire:"failed"` // why the last upgrade failed
}

// UpgradeOptions holds the options of a binary upgrade.
type UpgradeOptions struct {
	// Binary is the path of the new binary. The default is the path by which the running process was started.
	Binary string `json:"binary,omitempty"`
	// Timeout is how long the new process may take to start serving. Watch is how long the old process then stays ready
	// to roll back the upgrade. Both are Go durations, or empty for the default.
	Timeout string `json:"timeout,omitempty" wire:"within"`
	Watch   string `json:"watch,omitempty"`
}

// The defaults and the maximum of UpgradeOptions.Timeout and UpgradeOptions.Watch.
const (
	DefaultUpgradeTimeout = time.Minute
	DefaultRollbackWindow = 10 * time.Second
	maxUpgradeDuration    = time.Hour
)

// Validate checks the durations.
func (u *UpgradeOptions) Validate() error {
	_, _, err := u.Durations()
	return err
}

// Durations parses and validates Timeout and Watch.
func (u *UpgradeOptions) Durations() (timeout, watch time.Duration, err error) {
	timeout, err = parseUpgradeDuration("timeout", u.Timeout, DefaultUpgradeTimeout)
	if err == nil {
		watch, err = parseUpgradeDuration("watch", u.Watch, DefaultRollbackWindow)
	}
	return timeout, watch, err
}

func parseUpgradeDuration(name, text string, fallback time.Duration) (time.Duration, error) {
	if text == "" {
		return fallback, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxUpgradeDuration {
		return 0, admin.Errorf(admin.BadRequest, "invalid %s=%q: want a positive duration of at most %s", name, text, maxUpgradeDuration)
	}
	return d, nil
}

// UpgradeRequest asks a node to start its step of a rolling upgrade.
type UpgradeRequest struct {
	UpgradeOptions
	Check bool   `json:"check,omitempty"` // dry run: only check that the upgrade is possible
	Actor string `json:"actor,omitempty"` // the caller, for the log
}

// UpgradeResult describes a completed upgrade.
type UpgradeResult struct {
	Before ProcessInfo `json:"before"`
	After  ProcessInfo `json:"after"`
}
