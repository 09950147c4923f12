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

// Ports of a server without listen, with and without the rights of root.
const (
	privilegedPort   = 80
	unprivilegedPort = 8000
)

// StderrLog as Options.ErrorLog stands for the standard error stream.
const StderrLog = "stderr"

// Options say what a node runs.
type Options struct {
	File     string // main configuration file; config.DefaultFile if empty
	Prefix   string // directory for relative names, that of File among them; the directory of File if empty
	Globals  string // directives of the main context that belong to no file
	ErrorLog string // until the configuration names one, and if it names none; config.DefaultErrorLog if empty
	Version  string // for the log

	// Stderr hears warnings and errors until the node has started, and the
	// lines of `error_log stderr` after that.
	Stderr io.Writer

	// Profile is the loopback address of an HTTP server for net/http/pprof;
	// empty for none.
	Profile string

	// Keeper makes the command of a process that calls Keep with the same options
	// and KeeperConn; see keeper.go. A configuration with a user needs it.
	Keeper func() (*exec.Cmd, error)

	// StoreCheck makes the command of a process that exits as CheckStore says of
	// a data folder: a badly damaged store can end the process that looks. Nil:
	// the node looks itself.
	StoreCheck func(dir string) (*exec.Cmd, error)

	// Program is the path by which this program was started, and Successor makes
	// the command of a process that runs the program at a path with the same
	// arguments and Predecessor; see upgrade.go. Nil: there are no upgrades.
	Program   string
	Successor func(program string) (*exec.Cmd, error)
	// Predecessor leads to the process that this one is to succeed; nil: to none.
	Predecessor *os.File
	// Succeeded is told of the process that has taken the place of this one, for
	// who watches over it; may be nil. Its error is logged.
	Succeeded func(pid int) error
	// Supervised says that systemd waits for notifications, and must become the
	// parent of a successor.
	Supervised bool
	// Bound says that systemd ends all others with this process, and cannot be
	// told of a successor.
	Bound bool

	// Sockets are descriptors that listen already, those apart that a supervisor
	// has lent and keeps. Those that the configuration does not name are closed.
	Sockets struct{ Own, Lent []int }

	// OwnProcess lets the node change what belongs to the whole process: user,
	// environment, limits, number of CPUs. At most one node of a process may.
	OwnProcess bool

	// Announcing is called before the pid file appears; may be nil. Whoever
	// reads that file may send signals: orders are not to be lost from there on.
	Announcing func()

	// Ready is called once the node serves and its pid file is there; may be
	// nil. Its error is logged, the node goes on.
	Ready func() error

	// NewBalancer makes the balancer; that of package lb if nil.
	NewBalancer func(BalancerOptions) (Balancer, error)

	// Load reads the configuration; config.Load if nil.
	Load func(config.Options) (*config.Config, error)

	read *config.Config // by WantsDaemon, for the start

	// What no configuration says is fixed at the start: a reload, when the rights
	// are gone, must not choose otherwise.
	defaultPort  uint16 // of a server without listen
	defaultPaths defaultPaths
}

// BalancerOptions is what a balancer gets of its node.
type BalancerOptions struct {
	Logs    *errorlog.Set    // the node reopens and closes it
	Log     *errorlog.Logger // what belongs to no server; follows reloads
	Version string
	// Clustered says that the node is to share with others what they all need to
	// know.
	Clustered bool

	// What may take more rights than the process has: reading a file that the
	// configuration names, binding a socket, removing the file of a unix socket,
	// keeping new connections off a port that drains.
	ReadFile     func(name string) ([]byte, error)
	Bind         func(*listen.Spec) (*os.File, error)
	RemoveSocket func(path string) error
	Fence        func(socket *os.File, to netip.Addr) error
}

// validate fills in the defaults and makes every name absolute: a daemon or a
// reload must not depend on the directory in which the command was typed.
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
	o.setFunctions()
	return nil
}

func (o *Options) setFunctions() {
	if o.Load == nil {
		o.Load = config.Load
	}
	if o.Announcing == nil {
		o.Announcing = func() {}
	}
	if o.Succeeded == nil {
		o.Succeeded = func(int) error { return nil }
	}
	if o.Ready == nil {
		o.Ready = func() error { return nil }
	}
}

// absolute gives name below dir, or below the working directory without one.
func absolute(dir, name string) (string, error) {
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	return filepath.Abs(name)
}

// errorLog gives the log for what no configuration has a say in.
func (o *Options) errorLog() string {
	if o.ErrorLog == "" {
		return o.defaultPaths.errorLog
	}
	return o.ErrorLog
}
