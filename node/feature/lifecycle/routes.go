// Package lifecycle controls the weir process: it reloads, drains and upgrades it, and describes its configuration. Package
// node carries the commands out.
//
//	routes.go   the operations; model.go has their documents
//	rolling.go  this node's step of a rolling upgrade
//	config.go   the identity of the active configuration, and the notice of a pending restart
package lifecycle

import (
	"cmp"
	"net/http"
	"os"
	"path/filepath"
	"sync"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/internal/buildinfo"
)

// The operations of this feature.
var (
	ConfigEndpoint = admin.Endpoint[admin.None, ConfigIdentity]{
		Method:  "GET",
		Path:    "/process/config",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Summary: "Get the file name and the hash of the active configuration",
	}
	ConfigFilesEndpoint = admin.Endpoint[admin.None, ConfigFiles]{
		Method:  "GET",
		Path:    "/process/config/files",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "config.export",
		Summary: "Get the text of the node's own configuration as it was loaded, with its keys and passwords",
	}
	ExplainEndpoint = admin.Endpoint[ExplainRequest, []string]{
		Method:  "POST",
		Path:    "/explain",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Summary: "List the steps that a request would take, without sending it",
	}
	ReloadEndpoint = admin.Endpoint[admin.None, ReloadResult]{
		Method:  "POST",
		Path:    "/process/reload",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.reload",
		Mode:    admin.Command,
		Summary: "Reload the configuration",
	}
	ReopenEndpoint = admin.Endpoint[admin.None, admin.None]{
		Method:  "POST",
		Path:    "/process/reopen",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.reopen",
		Mode:    admin.Command,
		Summary: "Reopen the log files",
	}
	DrainEndpoint = admin.Endpoint[admin.None, admin.None]{
		Method:  "POST",
		Path:    "/process/drain",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.drain",
		Mode:    admin.Command,
		Summary: "Direct clients to other nodes",
	}
	UndrainEndpoint = admin.Endpoint[admin.None, admin.None]{
		Method:  "POST",
		Path:    "/process/undrain",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.undrain",
		Mode:    admin.Command,
		Summary: "Return a draining node to service",
	}
	UpgradeEndpoint = admin.Endpoint[UpgradeOptions, UpgradeResult]{
		Method:  "POST",
		Path:    "/process/upgrade",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.upgrade",
		Summary: "Replace this process with a new binary, and wait for the result",
	}
	StopOldProcessEndpoint = admin.Endpoint[StopOldProcessRequest, admin.None]{
		Method:  "POST",
		Path:    "/process/stop-old",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.stop-old",
		Mode:    admin.Command,
		Summary: "Stop the process that this one replaced in an upgrade",
	}
	NodeProcessEndpoint = admin.Endpoint[admin.None, ProcessStatus]{
		Method:  "GET",
		Path:    "/nodes/{node}/process",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Mode:    admin.Read,
		Summary: "Describe the process of a node",
	}
	UpgradeNodeEndpoint = admin.Endpoint[UpgradeRequest, ProcessStatus]{
		Method:  "POST",
		Path:    "/nodes/{node}/upgrade",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "node.upgrade",
		Summary: "Start or check the upgrade of a node",
	}
)

// Process is the weir process that a Service runs in. Its methods block until the command has finished or failed. The
// user argument identifies the caller.
type Process interface {
	// Reload reads the configuration files and activates them.
	Reload(user string) (ReloadResult, error)
	// RestartReason returns what the last reload could not apply without a restart, or "". It does not block.
	RestartReason() string
	// ReopenLogs reopens the log files.
	ReopenLogs(user string) error
	// Drain directs clients to other nodes, but still serves those that arrive. Undrain ends draining.
	Drain(user string) error
	Undrain(user string) error
	// CheckUpgrade checks that a binary is fit for an upgrade, and optionally tests the configuration with it. An empty
	// path means the one by which this process was started.
	CheckUpgrade(binary string, testConfig bool) error
	// Upgrade replaces this process with a new binary, and audits the outcome of a before the process exits.
	Upgrade(user string, u UpgradeOptions, a admin.Action) (UpgradeResult, error)
	// StopOldProcess stops the old process that this one replaced in an upgrade, if it is still running.
	StopOldProcess(user string, r StopOldProcessRequest) error
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	balancer balancerAPI
	process  Process

	processMu     sync.Mutex
	processStatus ProcessStatus
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, balancer balancerAPI, process Process) *Service {
	svc := &Service{env: env, balancer: balancer, process: process}
	svc.processStatus.ProcessInfo = ProcessInfo{Version: env.Version, PID: os.Getpid(), Build: buildinfo.ID()}
	env.Cluster.HandleJSON(rpcProcessStatus, svc.handleProcessStatusRPC)
	return svc
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		ConfigEndpoint.Handle(func(*admin.Request, admin.None) (ConfigIdentity, error) { return svc.configIdentity(), nil }),
		ConfigFilesEndpoint.HandleDescribed(svc.describeCommand, svc.handleConfigFiles),
		ExplainEndpoint.Handle(svc.handleExplain),
		ReloadEndpoint.HandleDescribed(svc.describeCommand, func(r *admin.Request, _ admin.None) (ReloadResult, error) {
			result, err := svc.process.Reload(r.Actor)
			return result, commandError(err)
		}),
		ReopenEndpoint.HandleDescribed(svc.describeCommand, commandHandler(svc.process.ReopenLogs)),
		DrainEndpoint.HandleDescribed(svc.describeCommand, commandHandler(svc.process.Drain)),
		UndrainEndpoint.HandleDescribed(svc.describeCommand, commandHandler(svc.process.Undrain)),
		UpgradeEndpoint.HandleDescribed(svc.describeUpgrade, svc.handleUpgrade),
		StopOldProcessEndpoint.HandleDescribed(svc.describeStop, func(r *admin.Request, body StopOldProcessRequest) (admin.None, error) {
			return admin.None{}, commandError(svc.process.StopOldProcess(r.Actor, body))
		}),
		NodeProcessEndpoint.Handle(func(r *admin.Request, _ admin.None) (ProcessStatus, error) {
			response, err := svc.nodeProcess(r.Context(), r.Params["node"], nil)
			return response.ProcessStatus, err
		}),
		UpgradeNodeEndpoint.HandleDescribed(svc.describeNodeUpgrade, svc.handleNodeUpgrade),
	}
}

func (svc *Service) describeCommand(a *admin.Action, _ admin.Params, _ admin.None) {
	a.Target = svc.env.SelfName()
}

func (svc *Service) describeStop(a *admin.Action, _ admin.Params, _ StopOldProcessRequest) {
	a.Target = svc.env.SelfName()
}

func (svc *Service) describeUpgrade(a *admin.Action, _ admin.Params, options UpgradeOptions) {
	a.Target = svc.env.SelfName()
	a.Details = options.Binary
}

func commandHandler(command func(user string) error) func(*admin.Request, admin.None) (admin.None, error) {
	return func(r *admin.Request, _ admin.None) (admin.None, error) {
		return admin.None{}, commandError(command(r.Actor))
	}
}

// commandError converts the error of a method of Process, which may be nil.
func commandError(err error) error {
	if err == nil {
		return nil
	}
	return admin.Errorf(admin.CommandFailed, "%v", err)
}

func (svc *Service) handleExplain(_ *admin.Request, q ExplainRequest) ([]string, error) {
	q.Method = cmp.Or(q.Method, http.MethodGet)
	steps, err := svc.balancer.Explain(q.ToBalancerRequest())
	if err != nil {
		return nil, admin.Errorf(admin.BadRequest, "%v", err)
	}
	return steps, nil
}

func (svc *Service) handleUpgrade(r *admin.Request, options UpgradeOptions) (UpgradeResult, error) {
	if options.Binary != "" && !filepath.IsAbs(options.Binary) {
		return UpgradeResult{}, admin.Errorf(admin.BadRequest, "the path of the new binary must be absolute, got %q", options.Binary)
	}
	r.OutcomePending = true
	result, err := svc.process.Upgrade(r.Actor, options, r.AnnounceAction())
	return result, commandError(err)
}
