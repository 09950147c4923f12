package lifecycle

import (
	"crypto/sha256"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
)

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

// configIdentity identifies the active configuration.
func (svc *Service) configIdentity() (c ConfigIdentity) {
	if cfg := svc.balancer.Config(); cfg != nil {
		c = ConfigIdentity{File: cfg.File, Digest: ConfigDigest(cfg), PIDFile: cfg.PID}
	}
	return c
}

// KindRestartPending is the kind of the notice that a reload could not apply everything.
const KindRestartPending = "restart_pending"

var problemKinds = admin.ProblemKinds{
	KindRestartPending: {
		Severity:  admin.Notice,
		Component: "node",
		Action:    `run "weir upgrade" on the node, which restarts it without downtime`,
	},
}

// Problems implements admin.Feature.
func (svc *Service) Problems() []admin.Problem {
	reason := svc.process.RestartReason()
	if reason == "" {
		return nil
	}
	name := ""
	subject := "this node"
	if conf := svc.cluster.Config(); conf != nil {
		name = conf.Node
		subject = "node " + name
	}
	return []admin.Problem{problemKinds.New(KindRestartPending, name, subject+" needs a restart", reason)}
}
