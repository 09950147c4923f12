package config

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// Names used where neither the operator nor Options says otherwise.
const (
	DefaultFile      = "/etc/weir/weir.conf"
	DefaultAccessLog = "/var/log/weir/access.log"
	DefaultErrorLog  = "/var/log/weir/error.log"
	DefaultStateDir  = "/var/lib/weir"
)

// Options say which configuration to load and what stands in for what it does
// not say. The zero Options load DefaultFile.
type Options struct {
	File    string // main file; relative to Prefix, or to the working directory without one
	Prefix  string // directory for relative names; that of File if empty
	Globals string // directives of the main context, as given to -g

	AccessLog string // access log where none is written
	ErrorLog  string // error log where none is written; "stderr" means the stream
	StateDir  string // directory of temporary files where none is written
	Hostname  string // what $hostname means in server_name

	DefaultPort uint16 // port of a server without listen; 80 for root, 8000 for others if zero

	ReadFile func(name string) ([]byte, error)      // os.ReadFile if nil
	Glob     func(pattern string) ([]string, error) // filepath.Glob if nil
}

// complete fills what was left empty.
func (o Options) complete() (*Options, error) {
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
		o.File = absolute(o.Prefix, o.File)
	}
	if o.File, err = filepath.Abs(o.File); err != nil {
		return nil, &Error{Msg: "main file: " + err.Error(), Err: err}
	}
	if o.Prefix == "" {
		o.Prefix = filepath.Dir(o.File)
	}
	if o.Hostname == "" {
		// A machine without a name only loses the meaning of $hostname.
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

// Load reads the main file and everything it includes and gives the model.
// Nothing but configuration files is opened: whether certificates, logs and
// folders are there is for others to see.
//
// The error is a *[LoadError], or an *[Error] if the options make no sense.
func Load(opts Options) (*Config, error) {
	o, err := opts.complete()
	if err != nil {
		return nil, err
	}
	cfg := &Config{File: o.File, Prefix: withSlash(o.Prefix), ConfPrefix: withSlash(filepath.Dir(o.File))}
	p := &parser{opts: o, base: cfg.ConfPrefix, strays: map[Pos]*stray{}}
	tree := append(p.parseGlobals(o.Globals), p.parseFile(o.File, Pos{}, 0)...)
	cfg.Files = p.files
	b := &builder{opts: o, cfg: cfg, rows: rowIndex(), strays: p.strays, declarations: map[declaration]any{}}
	for _, err := range p.faults {
		b.fault(err)
	}
	b.build(tree)
	cfg.nameStrays(b.strays)
	cfg.sortRemarks()
	if len(cfg.Faults) > 0 {
		return nil, &LoadError{cfg}
	}
	return cfg, nil
}

// build fills the model from the tree and then looks at the whole of it.
func (b *builder) build(tree []*Directive) {
	main := &scope{builder: b, in: InMain, seen: map[string]bool{}, main: &b.cfg.Main}
	log := ErrorLog{Path: b.opts.ErrorLog, Level: "error"}
	if log.Path == "stderr" {
		log = ErrorLog{Stderr: true, Level: "error"}
	}
	main.main.ErrorLogs = []ErrorLog{log}
	main.walk(tree)
	b.refuse(main)
	told, whole := len(b.cfg.Faults), b.unread == 0
	if b.cfg.HTTP != nil {
		b.check()
		b.lint()
	}
	if b.cfg.Stream != nil {
		b.checkStream(b.cfg.Stream)
	}
	switch {
	case !whole: // what seems to be missing may be in what could not be read
		b.cfg.Faults = b.cfg.Faults[:told]
	case b.cfg.HTTP == nil && b.cfg.Stream == nil:
		// An emptied file must not close every port at the next reload.
		msg := `no "http" or "stream" section in configuration`
		if b.cfg.Cluster != nil {
			msg += ` (for a node that only votes write "http {}")`
		}
		b.fault(&Error{Msg: msg, File: b.cfg.File})
	}
}

func withSlash(dir string) string { return strings.TrimSuffix(dir, "/") + "/" }
