package node

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/yield"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
	"github.com/weir-lb/weir/node/process/upgrade"
)

// DefaultPIDFile is the pid file of a configuration without a pid directive.
const DefaultPIDFile = "/run/weir.pid"

// Default ports of a server without listen, for root and for other users.
const (
	defaultRootPort    = 80
	defaultNonRootPort = 8000
)

// StderrLogName as Options.ErrorLog stands for the standard error stream.
const StderrLogName = "stderr"

// Options configures a node.
type Options struct {
	ConfigFile       string // main configuration file; config.DefaultFile if empty
	Prefix           string // base of relative paths, including ConfigFile; the directory of ConfigFile if empty
	GlobalDirectives string // extra directives for the main context
	ErrorLog         string // error log used until the configuration names one; config.DefaultErrorLog if empty
	Version          string // the weir version, which is logged at startup

	// Host is the machine that the node runs on; the real one if zero.
	Host host.Host

	// Stderr receives warnings and errors during startup, and the output of `error_log stderr` afterwards.
	Stderr io.Writer

	// PprofAddr is the loopback address of an HTTP server for net/http/pprof;
	// empty for none.
	PprofAddr string

	// PrivilegedProcessCommand returns the command for a process that calls RunPrivileged with the same options.
	// A node that root starts with ManagesProcessSettings requires it.
	PrivilegedProcessCommand func() (*exec.Cmd, error)

	// RaftStoreCheckCommand returns the command for a process that runs cluster.CheckRaftStore on a data directory, since a
	// corrupt store can crash its reader. If nil, the check runs in-process.
	RaftStoreCheckCommand func(dir string) (*exec.Cmd, error)

	// TrialLoadCommand returns the command for a process that calls preflight.RunSubprocess. If nil, a version of the shared
	// configuration is loaded without limits on memory and time.
	TrialLoadCommand func() *exec.Cmd

	// Binary is the executable path that this process was started with. UpgradeCommand returns the command that runs a
	// new binary with the same arguments and an OldProcessConn; see package upgrade. If UpgradeCommand is nil, upgrades
	// are disabled.
	Binary         string
	UpgradeCommand upgrade.CommandFunc
	// OldProcessConn is the handover connection to the process that this one replaces, or nil.
	OldProcessConn *os.File
	// OnUpgraded, if not nil, is called with the new process's PID after an upgrade, to notify a supervisor. Its error
	// is logged.
	OnUpgraded func(pid int) error
	// SystemdSupervised means that systemd expects notifications and must become the parent of the new process in a
	// binary upgrade.
	SystemdSupervised bool
	// CannotNotifySystemd means that systemd cannot be notified of the new process of a binary upgrade, and would kill it
	// when the old process exits.
	CannotNotifySystemd bool

	// InheritedSockets holds the listening descriptors that this process inherited. Those in Activated come from
	// systemd socket activation and also stay open in systemd; Own holds the rest. Sockets that the configuration does
	// not use are closed.
	InheritedSockets struct{ Own, Activated []int }

	// ManagesProcessSettings lets the node change process-wide settings: user, environment, limits and CPU count. At most one node
	// per process may set it.
	ManagesProcessSettings bool

	// GCTuner, if not nil, is told when the node loads a configuration; see TuneMemory.
	GCTuner *GCTuner

	// BeforeWritingPIDFile, if not nil, is called just before the pid file is written. Other processes can send signals from
	// then on, so the caller must be ready to receive them.
	BeforeWritingPIDFile func()

	// OnReady, if not nil, is called once the node is serving and its pid file exists. Its error is only logged.
	OnReady func() error

	// NewBalancer creates the balancer. If nil, package lb is used.
	NewBalancer func(BalancerOptions) (Balancer, error)

	// Ingress, if not nil, makes the node an Ingress controller, whose objects replace the file's http and stream blocks.
	Ingress *ingresscontroller.Options

	// LoadConfig reads the configuration; config.Load if nil.
	LoadConfig func(config.Options) (*config.Config, error)

	preloadedConfig *config.Config // cached by WantsDaemon for startup

	newTestFeature func(*admin.Env) admin.Feature // if not nil, constructs one more feature

	// The default port and paths are chosen once at startup, so that a reload after dropping privileges does not choose
	// different ones.
	defaultPort  uint16 // port of a server block without a listen directive
	defaultPaths defaultPaths
}

// BalancerOptions holds what a node provides to its balancer.
type BalancerOptions struct {
	Logs    *errorlog.OutputSet // log files; the node reopens and closes them
	Log     *errorlog.Logger    // main error log; stays valid across reloads
	Tasks   *task.Supervisor
	Host    host.Host
	Version string
	// Clustered enables sharing state with other nodes.
	Clustered bool
	// Pacer keeps clients from delaying heartbeats. It may be nil.
	Pacer *yield.Pacer

	// These operations may need the privileged process: reading a configured file, binding a socket, removing a Unix
	// socket, and blocking new connections to a draining port.
	ReadFile      func(name string) ([]byte, error)
	FileVersion   func(name string) (string, error)
	Bind          func(*listen.AddressSpec) (*os.File, error)
	RemoveSocket  func(path string) error
	BlockNewConns func(socket *os.File, to netip.Addr) error
}

// validate fills in defaults and makes all paths absolute, so that a daemon or a reload does not depend on the working
// directory.
func (o *Options) validate() error {
	if o.Stderr == nil {
		return errors.New("node: Options.Stderr is nil")
	}
	if o.NewBalancer == nil {
		o.NewBalancer = newDataPlane
	}
	var err error
	if o.Prefix != "" {
		o.Prefix, err = filepath.Abs(o.Prefix)
		if err != nil {
			return fmt.Errorf("resolve the prefix path (-p): %w", err)
		}
	}
	o.ConfigFile, err = absPath(o.Prefix, cmp.Or(o.ConfigFile, config.DefaultFile))
	if err != nil {
		return fmt.Errorf("resolve the configuration file path: %w", err)
	}
	if o.ErrorLog != "" && o.ErrorLog != StderrLogName {
		o.ErrorLog, err = absPath(cmp.Or(o.Prefix, filepath.Dir(o.ConfigFile)), o.ErrorLog)
		if err != nil {
			return fmt.Errorf("resolve the error log path (-e): %w", err)
		}
	}
	o.defaultPaths = findDefaultPaths(o.Prefix)
	o.defaultPort = defaultNonRootPort
	if os.Geteuid() == 0 {
		o.defaultPort = defaultRootPort
	}
	o.setDefaultFuncs()
	return nil
}

func (o *Options) setDefaultFuncs() {
	if o.LoadConfig == nil {
		o.LoadConfig = config.Load
	}
	if o.BeforeWritingPIDFile == nil {
		o.BeforeWritingPIDFile = func() {}
	}
	if o.OnUpgraded == nil {
		o.OnUpgraded = func(int) error { return nil }
	}
	if o.OnReady == nil {
		o.OnReady = func() error { return nil }
	}
}

// absPath resolves name against dir, or against the working directory if dir is empty.
func absPath(dir, name string) (string, error) {
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	return filepath.Abs(name)
}

// fallbackErrorLogPath returns the log to use when the configuration names none.
func (o *Options) fallbackErrorLogPath() string { return cmp.Or(o.ErrorLog, o.defaultPaths.errorLog) }
