package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/confine"
)

// SharedConfig is the shared_config block. With it, a node takes its http and stream blocks from the cluster's shared
// configuration. It lists the local directories and ports that those blocks may use; sharedload.go enforces that.
type SharedConfig struct {
	Pos      Pos
	Ports    []PortRange
	Read     []string // directories whose files the shared configuration may read and serve
	Write    []string // directories where the shared configuration may write logs, caches, and state and temporary files
	Sockets  []string // directories whose Unix sockets the shared configuration may use
	LocalDir string   // the directory that "@local/" (NodeLocalPathPrefix) stands for; optional

	HasOwnBlocks bool     // the local file has an http or stream block, used until a shared configuration is applied
	TempDirs     []string // the default temporary directories, which the shared configuration may always use

	// The directories that the shared configuration may access, derived from Read, Write and Sockets. They exclude the
	// data directory, the cluster secret and the audit log. Readable is Servable plus LocalDir.
	Servable, Readable, Writable, Connectable *confine.Dirs

	loadOptions *Options
}

// PortRange is an inclusive range of ports.
type PortRange struct{ First, Last uint16 }

// AllowsPort reports whether the shared configuration may listen on a port.
func (c *SharedConfig) AllowsPort(port uint16) bool {
	return slices.ContainsFunc(c.Ports, func(r PortRange) bool { return r.First <= port && port <= r.Last })
}

// AllowsLogFile reports whether the shared configuration may append to a log file.
func (c *SharedConfig) AllowsLogFile(path string) bool {
	return isLogDevice(path) || c.Writable.Allows(path)
}

func isLogDevice(path string) bool {
	return path == "/dev/stdout" || path == "/dev/stderr" || path == "/dev/null"
}

func sharedConfigDirectives() []directiveSpec {
	return []directiveSpec{{name: "shared_config", allowedContexts: InMain, allowedArgs: args0 | argsBlock, apply: setSharedConfig}}
}

func setSharedConfig(s *blockScope, d *Directive) error {
	opts := *s.opts
	// The shared configuration must read local files directly, never through the privileged helper process.
	opts.ReadFile = ReadFile
	opts.Glob = StrictGlob
	c := &SharedConfig{Pos: d.Pos, loadOptions: &opts}
	for _, line := range d.Block {
		s.addError(c.parseLine(s, line))
	}
	if c.Ports == nil {
		c.Ports = []PortRange{{80, 80}, {443, 443}, {1024, 65535}}
	}
	if c.Write == nil {
		c.Write = []string{filepath.Dir(DefaultAccessLog)}
	}
	s.cfg.Shared = c
	return nil
}

func (c *SharedConfig) parseLine(s *blockScope, d *Directive) error {
	list := map[string]*[]string{"read": &c.Read, "write": &c.Write, "sockets": &c.Sockets}[d.Name]
	switch {
	case list == nil && d.Name != "ports" && d.Name != "local":
		return unknownDirective(d, "ports", "read", "write", "sockets", "local")
	case d.Open:
		return d.Pos.Errorf(`directive "%s" is not terminated by ";"`, d.Name)
	case len(d.Args) == 0, d.Name == "local" && len(d.Args) > 1:
		return argCountError(d)
	case d.Name == "local" && c.LocalDir != "":
		return directiveError(d, "is duplicate")
	}
	for _, a := range d.Args {
		switch {
		case d.Name == "ports":
			first, last, errMsg := parsePorts(a)
			if errMsg != "" {
				return d.Pos.Errorf(`%s in "%s" of the "ports" directive`, errMsg, a)
			}
			c.Ports = append(c.Ports, PortRange{first, last})
		case a == "" || hasVars(a):
			return invalidParam(d, a)
		case d.Name == "local":
			c.LocalDir = filepath.Clean(s.pathFromConfDir(a))
		default:
			*list = append(*list, filepath.Clean(s.writablePathFromPrefix(a)))
		}
	}
	return nil
}

// completeSharedConfig finishes the shared_config block once the local file's main context is parsed. It adds an empty
// http block if the file has neither http nor stream, and computes the allowed directories.
func (s *blockScope) completeSharedConfig() error {
	cfg := s.cfg
	c := s.cfg.Shared
	c.HasOwnBlocks = len(cfg.HTTPAndStreamBlocks()) > 0
	if !c.HasOwnBlocks {
		s.childScope(nil, InMain).applyBlock([]*Directive{{Name: "http", Open: true, Pos: c.Pos}})
	}
	if cfg.Cluster == nil {
		return c.Pos.Errorf(`"shared_config" requires a "cluster" block`)
	}
	if s.errorCount > 0 {
		return nil
	}
	protected := append([]string{cfg.Data}, cfg.recordedPaths(FileNodeSecret)...)
	readable := slices.Clone(c.Read)
	if c.LocalDir != "" {
		readable = append(readable, c.LocalDir)
	}
	protectedFiles := slices.Concat(protected, cfg.auditLogFiles())
	c.Servable = confine.New(c.Read, protectedFiles)
	c.Readable = confine.New(readable, protectedFiles)
	c.Writable = confine.New(c.Write, protectedFiles)
	c.Connectable = confine.New(c.Sockets, protected)
	for k := range NumUpstreamKinds {
		if k := UpstreamKind(k); k.IsCGI() {
			c.TempDirs = append(c.TempDirs, filepath.Join(s.opts.StateDir, k.DirectiveName("temp")))
		}
	}
	return c.checkWriteDirs(cfg, protected)
}

// checkWriteDirs rejects a writable directory through which the shared configuration could change files that root reads
// or runs.
func (c *SharedConfig) checkWriteDirs(cfg *Config, protected []string) error {
	trusted := append(slices.Clone(protected), cfg.PID)
	for _, f := range cfg.Files {
		if !slices.ContainsFunc(cfg.Upstreams(), func(u *Upstream) bool { return u.State == f.Name }) {
			trusted = append(trusted, f.Name)
		}
	}
	trusted = append(trusted, cfg.recordedPaths(FileProgram)...)
	for _, dir := range c.Write {
		for _, path := range trusted {
			if path != "" && confine.Contains(dir, path) {
				return c.Pos.Errorf(`"write" directory "%s" must not contain "%s", which a shared configuration could then overwrite`, dir, path)
			}
		}
		for _, pattern := range cfg.includePatterns {
			wildcard := strings.IndexAny(pattern, "*?[")
			base := filepath.Dir(pattern[:wildcard+1])
			inSubdirs := strings.Contains(pattern[wildcard:], "/")
			if confine.Contains(dir, base) || (inSubdirs && confine.Contains(base, dir)) {
				return c.Pos.Errorf(
					`"write" directory "%s" must not contain the included files "%s", which a shared configuration could then create`,
					dir, pattern)
			}
		}
	}
	return nil
}
