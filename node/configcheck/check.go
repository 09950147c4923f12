package configcheck

import (
	"cmp"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/includes"
	"github.com/weir-lb/weir/internal/confine"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/acme"
	"github.com/weir-lb/weir/node/preflight"
)

// Options describes the node for which a configuration is checked.
type Options struct {
	OwnFile  string // the node's own file; if empty, it has an empty shared_config block
	Prefix   string // see config.Options
	Globals  string
	LocalDir string // if set, a copy of the node's "local" directory
	Force    bool   // see rollout.ApplyRequest

	Host host.Host // the machine that runs the check
}

// checker holds the state of one check.
type checker struct {
	Options
	*reporter
	own             *config.Config
	files           *bundle.Bundle
	missingIncludes map[string]bool       // the includes that only the nodes have; they count as empty
	lacksFile       map[string]bool       // the results of lacks
	substitutes     map[string][]byte     // the contents that stand in for missing files
	hostAddrs       map[string]netip.Addr // the addresses that stand in for host names
	isSandbox       bool                  // see Load
}

func newChecker(path string, o Options) *checker {
	c := &checker{
		Options:         o,
		reporter:        newReporter(path),
		missingIncludes: map[string]bool{},
		lacksFile:       map[string]bool{},
		substitutes:     map[string][]byte{},
		hostAddrs:       map[string]netip.Addr{},
	}
	if o.OwnFile != "" {
		c.outside = newOutsideFiles(c.mainFile, c.ownFilePath())
	}
	return c
}

// Check tests the configuration whose main file is path.
func Check(path string, o Options) *Report {
	c := newChecker(path, o)
	c.run(path)
	return c.finish()
}

func (c *checker) run(path string) {
	if !c.loadOwnFile() || !c.pack(path) {
		return
	}
	cfg, err := c.load(c.files)
	for _, d := range cfg.Diagnostics() {
		switch d := d.(type) {
		case *config.Error:
			c.addVersionError(d)
		case config.Warning:
			c.addWarning(&config.Error{Msg: d.Msg, File: d.Pos.File, Line: d.Pos.Line, Hint: d.Hint})
		case config.Note:
			if d.State != config.Ignored {
				c.addWarning(d.Pos.Errorf("%s", d.Msg))
			}
		}
	}
	if err != nil {
		c.reportIncomplete()
		return
	}
	c.listResources(cfg)
	c.omitNodeFiles(cfg)
	if !c.compile(cfg) {
		c.reportIncomplete()
		return
	}
	c.checkHandshakes(cfg)
}

// rootPort is the port of a server without a listen directive, if root starts weir.
const rootPort = 80

const defaultOwnFile = "shared_config {}"

// defaultClusterBlock returns the block that "weir cluster init" or "weir cluster join" would append to an own file.
func defaultClusterBlock(own *config.Config) string {
	data := ""
	if own.Data == "" || own.DataIsDefault {
		data = "data " + config.DefaultStateDir + ";"
	}
	return "\ncluster { name weir; secret cluster.secret; " + data + " }\n"
}

// loadOwnFile sets c.own, and reports whether that has succeeded.
func (c *checker) loadOwnFile() bool {
	own, err := c.loadOwnFileWith("")
	if failed, ok := errors.AsType[*config.LoadError](err); ok && failed.Config.Shared != nil && failed.Config.Cluster == nil {
		own, err = c.loadOwnFileWith(defaultClusterBlock(failed.Config))
	}
	if failed, ok := errors.AsType[*config.LoadError](err); ok {
		for _, e := range failed.Config.Errors {
			e.File = cmp.Or(e.File, failed.Config.File)
			c.addError(e)
		}
		return false
	}
	if err != nil {
		c.addError(&config.Error{Msg: err.Error()})
		return false
	}
	if own.Shared == nil {
		c.addError(&config.Error{Msg: `the node's own file has no "shared_config" block, so the node would not use a version`, File: own.File})
		return false
	}
	c.own = own
	ok := c.LocalDir == "" || c.replaceLocalDir()
	if c.outside != nil {
		c.outside.allowed = own.Shared.Readable
	}
	return ok
}

// ownFilePath resolves OwnFile against the prefix, as a node does. The prefix may exist only on the nodes, so the working directory
// comes second.
func (c *checker) ownFilePath() string {
	if c.Prefix != "" && !filepath.IsAbs(c.OwnFile) {
		path := filepath.Join(c.absolute(c.Prefix), c.OwnFile)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return c.absolute(c.OwnFile)
}

// loadOwnFileWith loads the node's own file as root does, with text appended. An include that is not on this machine counts as empty.
func (c *checker) loadOwnFileWith(appended string) (*config.Config, error) {
	o := config.Options{File: config.DefaultFile, Prefix: c.Prefix, Globals: c.Globals, Hostname: "node.invalid", DefaultPort: rootPort}
	if c.OwnFile != "" {
		o.File = c.ownFilePath()
	}
	var missing []string
	o.ReadFile = func(name string) ([]byte, error) {
		if c.OwnFile == "" {
			return []byte(defaultOwnFile + appended), nil
		}
		text, err := c.readFile(name)
		if name == o.File {
			return append(config.NormalizeFileText(text), appended...), err
		}
		if !isUnavailable(err) {
			return text, err
		}
		text, isStandard := includes.Standard(filepath.Base(name))
		if !isStandard {
			missing = append(missing, name)
		}
		return text, nil
	}
	own, err := config.Load(o)
	if err != nil {
		return nil, err
	}
	for _, f := range own.Files {
		if slices.Contains(missing, f.Name) {
			c.addUnchecked(KindFile, f.Name, f.At)
		}
	}
	return own, nil
}

// isUnavailable reports whether err may only mean that this machine is not a node, or that its user is not root.
func isUnavailable(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}

// replaceLocalDir makes "@local/" stand for Options.LocalDir, and reports whether that has succeeded.
func (c *checker) replaceLocalDir() bool {
	shared := c.own.Shared
	c.LocalDir = c.absolute(c.LocalDir)
	if info, err := os.Stat(c.LocalDir); err != nil || !info.IsDir() {
		c.addError(&config.Error{Msg: "--local-dir is not a directory", File: c.LocalDir})
		return false
	}
	if shared.LocalDir != "" || c.OwnFile == "" { // otherwise the node refuses "@local/"
		shared.LocalDir = c.LocalDir
		shared.Readable = confine.New(append(slices.Clone(shared.Read), c.LocalDir), []string{c.own.Data, c.own.Cluster.Secret})
	}
	return true
}

// pack sets c.files, and reports whether all files could be read.
func (c *checker) pack(path string) bool {
	o := bundle.PackOptions{NodeDirs: c.own.Shared.Read, OnRead: c.outside.record}
	if c.OwnFile != "" {
		o.ConfDir = filepath.Dir(c.own.File)
	}
	var err error
	c.files, err = bundle.Pack(path, o)
	if err == nil {
		return true
	}
	incomplete, ok := errors.AsType[*bundle.IncompleteError](err)
	if !ok {
		c.addError(&config.Error{Msg: err.Error()})
		return false
	}
	reported := map[config.Pos]bool{}
	for _, e := range incomplete.Errors {
		c.addError(e)
		reported[config.Pos{File: e.File, Line: e.Line}] = true
	}
	if incomplete.Partial == nil {
		return false
	}
	cfg, _ := c.load(incomplete.Partial)
	for _, e := range cfg.Errors {
		if !reported[config.Pos{File: e.File, Line: e.Line}] {
			c.addVersionError(e)
		}
	}
	return false
}

// load returns the model of a version. After an error only its diagnostics are usable.
func (c *checker) load(files *bundle.Bundle) (*config.Config, error) {
	cfg, err := config.LoadSharedConfig(c.own, offlineFiles{Bundle: files, checker: c})
	if failed, ok := errors.AsType[*config.LoadError](err); ok {
		cfg = failed.Config
	}
	for _, f := range cfg.Files {
		if _, _, err := files.Data(f.Name); err != nil && !f.At.IsZero() {
			c.listNodeFile(f.Name, f.At)
		}
	}
	return cfg, err
}

// compile reports the errors and warnings that a node would find before it opens its ports, and whether there was no error.
func (c *checker) compile(cfg *config.Config) bool {
	var logged []error
	options := lb.Options{
		Host: c.Host,
		Log: errorlog.NewFuncLogger(errorlog.Warn, func(_ errorlog.Level, _ uint64, message string) {
			logged = append(logged, errors.New(message))
		}),
		// Without logs, their formats and conditions would not be compiled. Nothing is written to them.
		Logs:       errorlog.NewOutputSet(errorlog.Options{Open: func(string) (*os.File, error) { return os.Open(os.DevNull) }}),
		ReadFile:   c.readFile,
		LookupHost: c.lookupHost,
		Offline:    true,
	}
	balancer, err := lb.New(options)
	if err == nil {
		_, acmeErr := acme.NewConfig(options.Host, cfg, nil)
		err = errors.Join(acmeErr, balancer.Compile(cfg), balancer.Close())
	}
	for _, e := range splitErrors(err) {
		c.addVersionError(e)
	}
	for _, e := range splitErrors(cfg.RedactError(errors.Join(logged...))) {
		c.addWarning(e)
	}
	c.warnOfMisspelledUpstreams(cfg)
	return err == nil
}

// checkHandshakes reports the servers whose TLS handshakes would all fail.
func (c *checker) checkHandshakes(cfg *config.Config) {
	check := preflight.TLSCheck{ReadFile: config.ReadFile, Now: time.Now()}
	for _, problem := range check.Problems(cfg) {
		e := parseMessage(cfg.RedactError(errors.New(problem)).Error())
		if c.Force {
			c.addWarning(e)
			continue
		}
		e.Hint = "--force overrides this check"
		c.addError(e)
	}
}
