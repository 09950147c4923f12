package admin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
)

// The CLI drives a rolling upgrade through one node, which forwards the commands to the others. No binary is
// transferred: a command names a file on the target node.

// Process is the weir process that a Service runs in.
type Process interface {
	// CheckUpgrade checks that a binary is fit for an upgrade, and optionally tests the configuration with it. An empty
	// path means the one by which this process was started.
	CheckUpgrade(binary string, testConfig bool) error
	// Upgrade replaces this process with a new binary. The user argument identifies the caller.
	Upgrade(user string, u UpgradeOptions) (UpgradeResult, error)
}

// localProcessStatus starts or checks the requested upgrade, if any, and returns the status of this process.
func (svc *Service) localProcessStatus(upgrade *UpgradeRequest) (ProcessStatus, error) {
	var err error
	if upgrade != nil { // validate the binary before locking processMu: its configuration test can be slow
		err = svc.opts.Process.CheckUpgrade(upgrade.Binary, upgrade.Check)
	}
	svc.processMu.Lock()
	defer svc.processMu.Unlock()
	switch {
	case upgrade == nil:
	case svc.processStatus.Upgrading:
		return svc.processStatus, Errorf(Conflict, "a binary upgrade is already in progress")
	case err != nil:
		return svc.processStatus, Errorf(BadParameter, "%v", err)
	case !upgrade.Check:
		svc.processStatus.Upgrading, svc.processStatus.UpgradeError = true, ""
		go svc.runUpgrade(upgrade) // in a goroutine, because a successful upgrade blocks until this process exits
	}
	return svc.processStatus, nil
}

func (svc *Service) runUpgrade(upgrade *UpgradeRequest) {
	err := svc.opts.Tasks.Run("upgrade", func() error {
		_, err := svc.opts.Process.Upgrade(upgrade.Actor, upgrade.UpgradeOptions)
		return err
	})
	svc.processMu.Lock()
	defer svc.processMu.Unlock()
	if svc.processStatus.Upgrading = false; err != nil {
		svc.processStatus.UpgradeError = err.Error()
	}
}

// ProcessStatus describes the process of the node with the given name or ID. If upgrade is not nil, it first starts or
// checks that upgrade.
func (svc *Service) ProcessStatus(ctx context.Context, node string, upgrade *UpgradeRequest) (status ProcessStatus, err error) {
	member, err := svc.findMember(node)
	if err != nil {
		return status, err
	}
	if member.Self {
		return svc.localProcessStatus(upgrade)
	}
	body, err := json.Marshal(upgrade)
	if err == nil {
		err = svc.callMember(ctx, member, rpcProcessStatus, body, &status)
	}
	return status, err
}

// handleProcessStatusRPC serves rpcProcessStatus.
func (svc *Service) handleProcessStatusRPC(body string) (ProcessStatus, error) {
	var upgrade *UpgradeRequest
	if err := json.Unmarshal([]byte(body), &upgrade); err != nil {
		return ProcessStatus{}, fmt.Errorf("decode upgrade request: %w", err)
	}
	if upgrade != nil {
		upgrade.Actor += " on another node"
	}
	return svc.localProcessStatus(upgrade)
}

// ConfigDigest hashes the text of a node's own configuration, without the state files that weir itself rewrites.
func ConfigDigest(cfg *config.Config) string {
	cfg = cfg.LocalConfig()
	stateFiles := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		stateFiles[u.State] = true
	}
	sum := sha256.New()
	for _, f := range cfg.Files {
		if !stateFiles[f.Name] {
			sum.Write(f.Text)
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// Configuration identifies the active configuration.
func (svc *Service) Configuration() (c ConfigIdentity) {
	if cfg := svc.balancer.Config(); cfg != nil {
		c = ConfigIdentity{File: cfg.File, Digest: ConfigDigest(cfg), PIDFile: cfg.PID}
	}
	return c
}

// Explain returns the steps that a request would take, without sending or counting it.
func (svc *Service) Explain(q ExplainRequest) ([]string, error) {
	return svc.balancer.Explain(q.ToBalancerRequest())
}

// ToBalancerRequest converts q to the type of package lb.
func (q ExplainRequest) ToBalancerRequest() lb.ExplainRequest {
	return lb.ExplainRequest{Method: q.Method, URL: q.URL, Header: q.Header, Client: q.Client}
}
