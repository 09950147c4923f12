package node

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// DefaultPID is the pid file of a configuration without a pid directive.
const DefaultPID = "/run/weir.pid"

// Default ports of a server without listen, for root and for other users.
const (
	privilegedPort   = 80
	unprivilegedPort = 8000
)

// StderrLog as Options.ErrorLog stands for the standard error stream.
const StderrLog = "stderr"

// Options configures a node.
type Options struct {
	File     string // main configuration file; config.DefaultFile if empty
	Prefix   string // base of relative paths, including File; the directory of File if empty
	Globals  string // extra directives for the main context
	ErrorLog string // used unless and until the configuration names one; config.DefaultErrorLog if empty
	Version  string // for the log

	// Stderr receives warnings and errors during startup, and the output of `error_log stderr` afterwards.
	Stderr io.Writer

	// Profile is the loopback address of an HTTP server for net/http/pprof;
	// empty for none.
	Profile string

	// PrivilegedCommand returns the command for a process that calls RunPrivileged with the same options and
	// PrivilegedConn; see privsep_client.go. The user directive requires it.
	PrivilegedCommand func() (*exec.Cmd, error)

	// StoreCheck returns the command for a process that runs CheckStore on a data directory, since a corrupt store can
	// crash its reader. If nil, the check runs in-process.
	StoreCheck func(dir string) (*exec.Cmd, error)

	// Binary is the path that this process was started by. UpgradeCommand returns the command that runs a binary with
	// the same arguments and an OldProcessConn; see upgrade.go. If it is nil, upgrades are disabled.
	Binary         string
	UpgradeCommand func(binaryPath string) (*exec.Cmd, error)
	// OldProcessConn is the handover connection to the process that this one replaces, or nil.
	OldProcessConn *os.File
	// OnUpgraded, if not nil, is called with the new process's PID after an upgrade, to notify a supervisor. Its error
	// is logged.
	OnUpgraded func(pid int) error
	// Supervised means that systemd expects notifications and must become the parent of a new process.
	Supervised bool
	// NoUpgradeNotify means that systemd cannot be notified of a new process and would kill it when this one exits.
	NoUpgradeNotify bool

	// Sockets are inherited listening descriptors. Activated ones come from socket activation and stay open in the
	// supervisor. Those that the configuration does not name are closed.
	Sockets struct{ Own, Activated []int }

	// OwnProcess lets the node change process-wide settings: user, environment, limits and CPU count. At most one node
	// per process may set it.
	OwnProcess bool

	// BeforePIDFile, if not nil, is called before the pid file is written. Signals may arrive from then on and must not
	// be lost.
	BeforePIDFile func()

	// Ready, if not nil, is called once the node is serving and its pid file exists. Its error is only logged.
	Ready func() error

	// NewBalancer creates the balancer. If nil, package lb is used.
	NewBalancer func(BalancerOptions) (Balancer, error)

	// Load reads the configuration; config.Load if nil.
	Load func(config.Options) (*config.Config, error)

	preloaded *config.Config // cached by WantsDaemon for startup

	// Defaults are fixed at startup, so that a reload after dropping privileges does not choose different ones.
	defaultPort  uint16 // of a server without listen
	defaultPaths defaultPaths
}

// BalancerOptions holds what a node provides to its balancer.
type BalancerOptions struct {
	Logs    *errorlog.Set    // the node reopens and closes it
	Log     *errorlog.Logger // main error log; stays valid across reloads
	Version string
	// Clustered enables sharing state with other nodes.
	Clustered bool

	// Operations that may need the privileged process: reading a configured file, binding a socket, removing a Unix
	// socket, and blocking new connections to a draining port.
	ReadFile     func(name string) ([]byte, error)
	Bind         func(*listen.Spec) (*os.File, error)
	RemoveSocket func(path string) error
	Fence        func(socket *os.File, to netip.Addr) error
}

// validate fills in defaults and makes all paths absolute, so that a daemon or a reload does not depend on the working
// directory.
func (o *Options) validate() error {
	if o.Stderr == nil {
		return errors.New("node: no Stderr")
	}
	if o.NewBalancer == nil {
		o.NewBalancer = newDataPlane
	}
	if o.File == "" {
		o.File = config.DefaultFile
	}
	var err error
	if o.Prefix != "" {
		if o.Prefix, err = filepath.Abs(o.Prefix); err != nil {
			return fmt.Errorf("prefix: %w", err)
		}
	}
	if o.File, err = absolute(o.Prefix, o.File); err != nil {
		return fmt.Errorf("main file: %w", err)
	}
	if o.ErrorLog != "" && o.ErrorLog != StderrLog {
		prefix := o.Prefix
		if prefix == "" {
			prefix = filepath.Dir(o.File)
		}
		if o.ErrorLog, err = absolute(prefix, o.ErrorLog); err != nil {
			return fmt.Errorf("error log: %w", err)
		}
	}
	o.defaultPaths = findDefaultPaths(o.Prefix)
	o.defaultPort = unprivilegedPort
	if os.Geteuid() == 0 {
		o.defaultPort = privilegedPort
	}
	o.setDefaultFuncs()
	return nil
}

func (o *Options) setDefaultFuncs() {
	if o.Load == nil {
		o.Load = config.Load
	}
	if o.BeforePIDFile == nil {
		o.BeforePIDFile = func() {}
	}
	if o.OnUpgraded == nil {
		o.OnUpgraded = func(int) error { return nil }
	}
	if o.Ready == nil {
		o.Ready = func() error { return nil }
	}
}

// absolute resolves name against dir, or against the working directory if dir is empty.
func absolute(dir, name string) (string, error) {
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	return filepath.Abs(name)
}

// errorLog returns the log to use when the configuration names none.
func (o *Options) errorLog() string {
	if o.ErrorLog == "" {
		return o.defaultPaths.errorLog
	}
	return o.ErrorLog
}
