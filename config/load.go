package config

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// Default paths, used unless the configuration or Options overrides them.
const (
	DefaultFile      = "/etc/weir/weir.conf"
	DefaultAccessLog = "/var/log/weir/access.log"
	DefaultErrorLog  = "/var/log/weir/error.log"
	DefaultStateDir  = "/var/lib/weir"
)

// Options selects the configuration to load and supplies defaults for it. The zero value loads DefaultFile.
type Options struct {
	File    string // main file; relative to Prefix if set, otherwise to the working directory
	Prefix  string // base directory for relative paths; defaults to the directory of File
	Globals string // main-context directives, as passed to -g

	AccessLog string // default access log
	ErrorLog  string // default error log; "stderr" means standard error
	StateDir  string // default directory for temporary files
	Hostname  string // value of $hostname in server_name

	DefaultPort uint16 // port of a server without listen; 80 for root, 8000 for others if zero

	ReadFile func(name string) ([]byte, error)      // os.ReadFile if nil
	Glob     func(pattern string) ([]string, error) // filepath.Glob if nil
}

// withDefaults returns a copy of o with the empty fields filled in.
func (o Options) withDefaults() (*Options, error) {
	for _, def := range []struct {
		at *string
		v  string
	}{
		{&o.File, DefaultFile}, {&o.AccessLog, DefaultAccessLog},
		{&o.ErrorLog, DefaultErrorLog}, {&o.StateDir, DefaultStateDir},
	} {
		if *def.at == "" {
			*def.at = def.v
		}
	}
	var err error
	if o.Prefix != "" {
		if o.Prefix, err = filepath.Abs(o.Prefix); err != nil {
			return nil, &Error{Msg: "prefix: " + err.Error(), Err: err}
		}
		o.File = absPath(o.Prefix, o.File)
	}
	if o.File, err = filepath.Abs(o.File); err != nil {
		return nil, &Error{Msg: "main file: " + err.Error(), Err: err}
	}
	if o.Prefix == "" {
		o.Prefix = filepath.Dir(o.File)
	}
	if o.Hostname == "" {
		// Ignore the error: without a host name, $hostname is merely empty.
		name, _ := os.Hostname()
		o.Hostname = ascii.ToLower(name)
	}
	if o.DefaultPort == 0 {
		o.DefaultPort = 8000
		if os.Geteuid() == 0 {
			o.DefaultPort = 80
		}
	}
	if o.ReadFile == nil {
		o.ReadFile = os.ReadFile
	}
	if o.Glob == nil {
		o.Glob = filepath.Glob
	}
	return &o, nil
}

// Load reads the main file and its includes and returns the model. It opens only configuration files, and does not
// check that certificates, logs or directories exist.
//
// The error is a *[LoadError], or an *[Error] if the options are invalid.
func Load(opts Options) (*Config, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	cfg := &Config{File: o.File, Prefix: withTrailingSlash(o.Prefix), ConfPrefix: withTrailingSlash(filepath.Dir(o.File))}
	p := &parser{opts: o, base: cfg.ConfPrefix, lookalikes: map[Pos]*lookalike{}}
	tree := append(p.parseGlobals(o.Globals), p.parseFile(o.File, Pos{}, 0)...)
	cfg.Files = p.files
	b := &builder{opts: o, cfg: cfg, specs: indexSpecs(), lookalikes: p.lookalikes, declarations: map[declaration]any{}}
	for _, err := range p.errs {
		b.addError(err)
	}
	b.build(tree)
	cfg.reportLookalikes(b.lookalikes)
	cfg.sortDiagnostics()
	if len(cfg.Faults) > 0 {
		return nil, &LoadError{cfg}
	}
	return cfg, nil
}

// build fills the model from the tree and then validates it.
func (b *builder) build(tree []*Directive) {
	main := &scope{builder: b, context: InMain, seen: map[string]bool{}, main: &b.cfg.Main}
	log := ErrorLog{Path: b.opts.ErrorLog, Level: "error"}
	if log.Path == "stderr" {
		log = ErrorLog{Stderr: true, Level: "error"}
	}
	main.main.ErrorLogs = []ErrorLog{log}
	main.walk(tree)
	b.reportRefused(main)
	numErrors, parsedOK := len(b.cfg.Faults), b.errorCount == 0
	if b.cfg.HTTP != nil {
		b.checkHTTP()
		b.lint()
	}
	if b.cfg.Stream != nil {
		b.checkStream(b.cfg.Stream)
	}
	switch {
	case !parsedOK: // the checks may have reported things as missing that only failed to parse
		b.cfg.Faults = b.cfg.Faults[:numErrors]
	case b.cfg.HTTP == nil && b.cfg.Stream == nil:
		// An accidentally emptied file must not close every port on the next reload.
		msg := `no "http" or "stream" section in configuration`
		if b.cfg.Cluster != nil {
			msg += ` (for a node that only votes write "http {}")`
		}
		b.addError(&Error{Msg: msg, File: b.cfg.File})
	}
}

func withTrailingSlash(dir string) string { return strings.TrimSuffix(dir, "/") + "/" }
