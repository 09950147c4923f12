package lifecycle

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
)

// ownFiles returns the files of a node's own configuration, without the state files that weir itself rewrites.
func ownFiles(cfg *config.Config) []config.File {
	cfg = cfg.LocalConfig()
	stateFiles := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		stateFiles[u.State] = true
	}
	return slices.DeleteFunc(slices.Clone(cfg.Files), func(f config.File) bool { return stateFiles[f.Name] })
}

// ConfigDigest hashes the text of a node's own configuration.
func ConfigDigest(cfg *config.Config) string {
	sum := sha256.New()
	for _, f := range ownFiles(cfg) {
		sum.Write(f.Text)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// ConfigFiles holds the text of a node's own configuration, by file name.
type ConfigFiles struct {
	Files map[string][]byte `json:"files"`
}

func (svc *Service) handleConfigFiles(*admin.Request, admin.None) (ConfigFiles, error) {
	files := map[string][]byte{}
	if cfg := svc.balancer.Config(); cfg != nil {
		for _, f := range ownFiles(cfg) {
			files[f.Name] = f.Text
		}
	}
	return ConfigFiles{Files: files}, nil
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
	if conf := svc.env.Cluster.Config(); conf != nil {
		name = conf.Node
		subject = "node " + name
	}
	return []admin.Problem{problemKinds.New(KindRestartPending, name, subject+" needs a restart", reason)}
}
