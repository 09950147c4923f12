package configcheck

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/includes"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/bundle"
)

// LoadOptions configures Load.
type LoadOptions struct {
	Options
	Packed  *bundle.Bundle // if set, its configuration files replace those on the disk
	Version string         // of weir

	QuotesAllFiles bool // otherwise OwnFile limits what the report and the sandbox may quote
}

// Sandbox is a configuration that is ready for dry runs.
type Sandbox struct {
	*lb.Sandbox
	Config *config.Config

	secretMask     *config.SecretMask
	outside        *outsideFiles
	outsideInclude string
}

// SecretMask returns the mask for the secrets of the configuration.
func (s *Sandbox) SecretMask() *config.SecretMask { return s.secretMask }

// Load compiles the file at path for dry runs. That is a complete configuration, such as nginx.conf, or a version of the shared one.
// Unlike Check it accepts any missing certificate, and confines a version only if o names the node's own file.
//
// The sandbox is nil if the report has errors. The warnings name what may make a request behave differently on a node.
func Load(path string, o LoadOptions) (*Sandbox, *Report) {
	if o.OwnFile == "" && o.LocalDir == "" && o.Packed == nil {
		l := newSandboxLoader(path, o)
		sandbox := l.compileSandbox(l.loadCompleteFile())
		if sandbox != nil || !l.looksLikeVersion {
			return sandbox, l.finish()
		}
	}
	l := newSandboxLoader(path, o)
	if !l.loadOwnFile() {
		return nil, l.finish()
	}
	sandbox := l.compileSandbox(l.loadVersion())
	return sandbox, l.finish()
}

// sandboxLoader is a config.SharedConfigFiles that reads this machine's files.
type sandboxLoader struct {
	*checker
	packed           *bundle.Bundle
	snapshot         map[string][]byte // if not nil, the configuration files as a node has loaded them, by name
	version          string
	looksLikeVersion bool // a file mentions a stored secret or the local directory
}

func newSandboxLoader(path string, o LoadOptions) *sandboxLoader {
	c := newChecker(path, o.Options)
	c.isSandbox = true
	if o.QuotesAllFiles {
		c.outside = nil
	}
	return &sandboxLoader{checker: c, packed: o.Packed, version: o.Version}
}

func (l *sandboxLoader) loadCompleteFile() (*config.Config, error) {
	cfg, err := config.Load(config.Options{
		File: l.mainFile, Prefix: l.Prefix, Globals: l.Globals, DefaultPort: rootPort, ReadFile: l.Include, Glob: l.Glob,
	})
	if err == nil && cfg.Shared != nil {
		l.addWarning(cfg.Shared.Pos.Errorf("this is a node's own file, whose http block is not used once the cluster has a shared configuration"))
	}
	return cfg, err
}

func (l *sandboxLoader) loadVersion() (*config.Config, error) {
	shared := l.own.Shared
	shared.Readable = nil // nothing is packed
	if l.OwnFile == "" {
		shared.Servable = nil
		shared.Writable = nil
		shared.Connectable = nil
		shared.Ports = []config.PortRange{{First: 1, Last: 65535}}
		shared.LocalDir = cmp.Or(shared.LocalDir, "/"+config.NodeLocalPathPrefix)
		if l.Prefix == "" {
			l.own.Prefix = filepath.Dir(l.mainFile) + "/"
		}
	}
	return config.LoadSharedConfig(l.own, l)
}

// compileSandbox takes the result of loading, and returns nil after an error.
func (l *sandboxLoader) compileSandbox(cfg *config.Config, err error) *Sandbox {
	if failed, ok := errors.AsType[*config.LoadError](err); ok {
		for _, e := range failed.Config.Errors {
			l.addError(e)
		}
		return nil
	}
	var compiled *lb.Sandbox
	if err == nil {
		l.omitNodeFiles(cfg)
		for path := range l.substitutes {
			l.addWarning(&config.Error{Msg: "the database " + path + " is not on this machine, and counts as empty"})
		}
		compiled, err = lb.NewSandbox(lb.Options{Host: l.Host, Version: l.version, ReadFile: l.readFile, LookupHost: l.lookupHost}, cfg)
	}
	for _, e := range splitErrors(err) {
		l.addError(e)
	}
	if err != nil {
		return nil
	}
	return &Sandbox{
		Sandbox:        compiled,
		Config:         cfg,
		secretMask:     cfg.SecretMask(),
		outside:        l.outside,
		outsideInclude: l.findOutsideInclude(cfg),
	}
}

func (l *sandboxLoader) lookupHost(host string, at config.Pos) ([]netip.Addr, error) {
	if host == "localhost" { // set_real_ip_from compares it with the client
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}, nil
	}
	return l.checker.lookupHost(host, at)
}

// MainFile implements config.SharedConfigFiles.
func (l *sandboxLoader) MainFile() string { return l.mainFile }

// Include implements config.SharedConfigFiles. A file that only the nodes have counts as empty.
func (l *sandboxLoader) Include(name string) ([]byte, error) {
	if text, found := l.snapshot[name]; found {
		return text, nil
	}
	if l.packed != nil {
		if text, err := l.packed.Include(name); err == nil {
			return text, nil
		}
	}
	text, err := l.readFile(name)
	for _, mark := range []string{config.StoredSecretPrefix, config.NodeLocalPathPrefix} {
		l.looksLikeVersion = l.looksLikeVersion || bytes.Contains(bytes.ToLower(text), []byte(mark))
	}
	if !isUnavailable(err) || name == l.mainFile {
		return text, err
	}
	if text, isStandard := includes.Standard(filepath.Base(name)); isStandard && errors.Is(err, fs.ErrNotExist) {
		return text, nil
	}
	if !l.IsNodeLocal(name) {
		return nil, err
	}
	l.addWarning(&config.Error{Msg: "cannot read " + name + " (" + errno.Text(err) + "), so it counts as empty"})
	return nil, nil
}

// Glob implements config.SharedConfigFiles.
func (l *sandboxLoader) Glob(pattern string) ([]string, error) {
	if l.own == nil && strings.Contains(pattern, "/"+config.NodeLocalPathPrefix) {
		return nil, fs.ErrNotExist // Load continues with a version
	}
	if l.snapshot != nil {
		return snapshotBundle(l.snapshot).Glob(pattern)
	}
	if l.packed != nil {
		if names, err := l.packed.Glob(pattern); len(names) > 0 {
			return names, err
		}
	}
	names, err := config.StrictGlob(pattern)
	if len(names) == 0 && err == nil && l.IsNodeLocal(pattern) {
		l.addWarning(&config.Error{Msg: "no file on this machine matches " + pattern})
	}
	return names, err
}

// snapshotBundle returns a bundle with the names of a snapshot.
func snapshotBundle(snapshot map[string][]byte) *bundle.Bundle {
	b := &bundle.Bundle{Dir: "/"}
	for name := range snapshot {
		b.Files = append(b.Files, bundle.File{Name: name})
	}
	return b
}

// IsNodeLocal implements config.SharedConfigFiles.
func (l *sandboxLoader) IsNodeLocal(path string) bool {
	if l.own != nil && l.own.Shared.LocalDir != "" && config.IsBelow(l.own.Shared.LocalDir, path) {
		return l.LocalDir == ""
	}
	return !config.IsBelow(filepath.Dir(l.mainFile), path)
}

// Data implements config.SharedConfigFiles.
func (*sandboxLoader) Data(string) (packedName string, data []byte, err error) {
	return "", nil, config.ErrNotPacked
}

// Secret implements config.SharedConfigFiles.
func (*sandboxLoader) Secret(name string) (value string, ok bool) {
	return config.RedactedFiles{}.Secret(name)
}
