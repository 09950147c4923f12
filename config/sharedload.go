package config

import (
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/confine"
)

// A version of the shared configuration is untrusted input: anyone with the cluster secret can store one. Loading it
// confines it to what the node's shared_config block allows. This needs no list of directives, because every file name
// passes through pathFromConfDir, writablePathFromPrefix or pathText, and every argument is searched for Unix sockets. Names that are known
// only at request time are checked by package lb.

const (
	// NodeLocalPathPrefix starts the name of a file in the node's local directory.
	NodeLocalPathPrefix = "@local/"
	// PackedFilePathPrefix starts the path under which Config refers to a file bundled with the shared configuration. No such
	// directory exists, so code that bypasses Config.PackedFile cannot reach a file of the host.
	PackedFilePathPrefix = "/@shared/"
)

// ErrNotPacked means that a file is not bundled with the shared configuration, so each node uses its local copy.
var ErrNotPacked = errors.New("the file is not part of this version of the shared configuration")

// SharedConfigFiles provides the files bundled with one version of the shared configuration, by their original absolute
// paths.
type SharedConfigFiles interface {
	// MainFile returns the name of the main file.
	MainFile() string
	// Include returns the text of a configuration file, or ErrNotPacked.
	Include(name string) ([]byte, error)
	// Glob returns the names of the configuration files that match a pattern.
	Glob(pattern string) ([]string, error)
	// IsNodeLocal reports whether the files at a path or pattern were left out, because each node has its own.
	IsNodeLocal(path string) bool
	// Data is like Include for a file that a directive names, such as a key. It also returns the file's name within the
	// bundle.
	Data(name string) (packedName string, data []byte, err error)
	// Secret returns the value of a stored secret. name is in lower case.
	Secret(name string) (value string, ok bool)
}

// sharedConfigLoader holds the state for loading one version of the shared configuration.
type sharedConfigLoader struct {
	files            SharedConfigFiles
	permissions      *SharedConfig
	localConfigOpts  *Options
	currentDirective *Directive // the directive being applied
	packedFiles      map[string][]byte
	mainFileDir      string // directory of the main file
}

// LoadSharedConfig combines own, the node's local configuration, with the http and stream blocks of a version of the shared
// configuration. own must have a shared_config block. The error is a *[LoadError].
func LoadSharedConfig(own *Config, files SharedConfigFiles) (*Config, error) {
	p, cfg := newConfinedParser(own, own.Shared.loadOptions, own.Shared, files)
	tree := p.parseFile(files.MainFile(), Pos{}, 0)
	b := p.newBuilder(cfg)
	tree = b.keepHTTPAndStreamBlocks(tree)
	b.checkSocketArgs(tree)
	b.resolveStoredSecrets(tree)
	b.buildModel(tree)
	b.checkSharedConfigPorts()
	return b.finish()
}

// newConfinedParser returns the parser for http and stream blocks that may use only their files and what permissions allows, and
// the Config that combines them with own.
func newConfinedParser(own *Config, localOpts *Options, permissions *SharedConfig, files SharedConfigFiles) (*parser, *Config) {
	o := *localOpts
	v := &sharedConfigLoader{
		files:           files,
		permissions:     permissions,
		localConfigOpts: localOpts,
		packedFiles:     map[string][]byte{},
		mainFileDir:     filepath.Dir(files.MainFile()),
	}
	o.ReadFile = v.readInclude
	o.Glob = v.glob
	o.sharedConfigLoader = v
	cfg := &Config{
		File:        own.File,
		Prefix:      own.Prefix,
		ConfPrefix:  own.ConfPrefix,
		Main:        own.Main,
		Cluster:     own.Cluster,
		BGP:         own.BGP,
		Shared:      own.Shared,
		Own:         own,
		packedFiles: v.packedFiles,

		recordedFiles:  slices.Clone(own.recordedFiles), // for the main context and the default access log
		storedSecrets:  map[string]string{},
		allowedSockets: permissions.Connectable,
	}
	return &parser{opts: &o, includeBaseDir: v.mainFileDir, lookalikeChars: map[Pos]*lookalikeChar{}}, cfg
}

// RequestReferencedFiles discovers the files that a configuration needs: it loads the configuration and discards the result, so
// that the argument files can record each name requested. Errors other than those from files may be spurious, because
// node-local files are unavailable.
func RequestReferencedFiles(files SharedConfigFiles) []*Error {
	noFile := func(string) ([]byte, error) { return nil, nil }
	// withDefaults cannot fail for an absolute file name.
	o, _ := Options{File: files.MainFile(), ReadFile: noFile, Glob: func(string) ([]string, error) { return nil, nil }}.withDefaults()
	_, err := LoadSharedConfig(&Config{Prefix: "/", Shared: &SharedConfig{LocalDir: PackedFilePathPrefix, loadOptions: o}}, files)
	if failed, ok := errors.AsType[*LoadError](err); ok {
		return failed.Config.Errors
	}
	return nil
}

// PackedFile returns the contents of a file bundled with the shared configuration. name is its path as stored in c.
func (c *Config) PackedFile(name string) (data []byte, ok bool) {
	data, ok = c.packedFiles[name]
	return data, ok
}

// LocalConfig returns the configuration from the node's local file, without the cluster's shared configuration.
func (c *Config) LocalConfig() *Config {
	if c.Own != nil {
		return c.Own
	}
	return c
}

// AllowedSockets returns the Unix sockets to which requests may be passed. It is nil, which allows all, unless the
// configuration is shared or generated.
func (c *Config) AllowedSockets() *confine.Dirs { return c.allowedSockets }

// keepHTTPAndStreamBlocks returns only the http and stream blocks of tree, since the shared configuration cannot set
// anything else. Other directives are dropped, not rejected, so that a node's existing file can be shared unchanged.
func (b *builder) keepHTTPAndStreamBlocks(tree []*Directive) []*Directive {
	var skipped []string
	var first Pos
	tree = slices.DeleteFunc(tree, func(d *Directive) bool {
		_, err := findSpec(b.specsByName, d, InMain)
		if d.Name == "http" || d.Name == "stream" || err != nil {
			return false
		}
		if first.IsZero() {
			first = d.Pos
		}
		if !slices.Contains(skipped, d.Name) {
			skipped = append(skipped, d.Name)
		}
		return true
	})
	if skipped != nil {
		b.warn(first, `ignoring "`+strings.Join(skipped, `", "`)+`"`, "each node takes everything but the http and stream blocks from its own file")
	}
	return tree
}

// resolve returns the absolute path of a file named in the shared configuration. isLocal reports whether the name
// starts with "@local/", which stands for a directory on this node.
func (v *sharedConfigLoader) resolve(name string) (path string, isLocal bool) {
	if rest, ok := strings.CutPrefix(name, NodeLocalPathPrefix); ok {
		if v.permissions.LocalDir == "" {
			return name, true
		}
		return filepath.Join(v.permissions.LocalDir, rest), true
	}
	return absPath(v.mainFileDir, name), false
}

var errReadNotAllowed = errors.New(
	`the file is not part of the shared configuration, and "read" or "local" in this node's "shared_config" block does not allow it`)

var errNoLocalDir = errors.New(`this node's "shared_config" block has no "local" directory`)

// readInclude reads an included file from the shared configuration's bundle, or from a local directory that
// shared_config allows.
func (v *sharedConfigLoader) readInclude(name string) ([]byte, error) {
	if strings.HasPrefix(name, NodeLocalPathPrefix) {
		return nil, errNoLocalDir
	}
	if text, err := v.files.Include(name); err != ErrNotPacked {
		return text, err
	}
	if !v.permissions.Readable.Allows(name) {
		return nil, errReadNotAllowed
	}
	return v.localConfigOpts.ReadFile(name)
}

// glob returns the bundled files that match a pattern, or else the local ones. It fails if this node may not read files
// that the pattern is meant to include, because they may hold access rules.
func (v *sharedConfigLoader) glob(pattern string) ([]string, error) {
	if strings.HasPrefix(pattern, NodeLocalPathPrefix) {
		return nil, errNoLocalDir
	}
	names, err := v.files.Glob(pattern)
	switch {
	case len(names) > 0 || err != nil:
		return names, err
	case v.permissions.Readable.Allows(pattern):
		return v.localConfigOpts.Glob(pattern)
	case v.files.IsNodeLocal(pattern) || v.isInLocalDir(pattern):
		return nil, errReadNotAllowed
	case IsBelow(v.mainFileDir, pattern): // all files there are bundled
		return nil, nil
	}
	// The pattern matched nothing when the version was packed, or an older weir did not record that it left the files out.
	names, err = v.localConfigOpts.Glob(pattern)
	if len(names) > 0 || err != nil {
		return nil, errReadNotAllowed
	}
	return nil, nil
}

func (v *sharedConfigLoader) isInLocalDir(path string) bool {
	return v.permissions.LocalDir != "" && IsBelow(v.permissions.LocalDir, path)
}

// IsBelow reports whether path is dir or is below it, without resolving symbolic links.
func IsBelow(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// sharedFilePath returns the path to store in Config for a file that a directive of the shared configuration reads.
func (b *builder) sharedFilePath(name string) string {
	v := b.opts.sharedConfigLoader
	path, isLocal := v.resolve(name)
	if b.rejectVariablePath(name) {
		return path
	}
	if !isLocal {
		packedName, data, err := v.files.Data(path)
		if err == nil {
			v.packedFiles[PackedFilePathPrefix+packedName] = data
			return PackedFilePathPrefix + packedName
		}
		if err != ErrNotPacked {
			b.addError(openError(path, v.currentDirective.Pos, err))
			return path
		}
	}
	if !v.permissions.Readable.Allows(path) {
		b.addError(b.pathNotAllowedError(v.currentDirective.Pos, "reading", path, "read"))
	}
	return path
}

// rejectVariablePath reports an error if the shared configuration uses a file name with variables, which could evaluate
// to any path.
func (b *builder) rejectVariablePath(name string) (rejected bool) {
	v := b.opts.sharedConfigLoader
	rejected = v != nil && strings.Contains(name, "$")
	if rejected {
		b.addError(v.currentDirective.Pos.Errorf(`the file name of "%s" cannot contain variables in a shared configuration`, v.currentDirective.Name))
	}
	return rejected
}

// checkWritable reports an error if the shared configuration may not write to path.
func (b *builder) checkWritable(path string) {
	if v := b.opts.sharedConfigLoader; v != nil && !b.rejectVariablePath(path) && !v.permissions.Writable.Allows(path) {
		b.addError(b.pathNotAllowedError(v.currentDirective.Pos, "writing", path, "write"))
	}
}

// checkServable reports an error if the shared configuration may not serve the files in dir. Each request is checked as
// well.
func (b *builder) checkServable(dir string) {
	if v := b.opts.sharedConfigLoader; v != nil && !hasVars(dir) && !v.permissions.Servable.Allows(dir) {
		b.addError(b.pathNotAllowedError(v.currentDirective.Pos, "serving", dir, "read"))
	}
}

// rejectInSharedConfig returns an error if the shared configuration uses a feature that shared_config cannot restrict.
func (b *builder) rejectInSharedConfig(d *Directive, feature string) error {
	if b.opts.sharedConfigLoader == nil {
		return nil
	}
	return d.Pos.Errorf(`"%s" is not allowed in a shared configuration`, feature)
}

func (b *builder) pathNotAllowedError(at Pos, action, path, list string) error {
	err := at.Errorf(`%s "%s" is not allowed in a shared configuration`, action, path)
	err.Hint = `add its directory to "` + list + `" in the node's "shared_config" block`
	if list == "write" {
		err.Hint = b.opts.sharedConfigLoader.permissions.writeHint(b.opts.sharedConfigLoader.currentDirective.Name, path)
	}
	if readable := b.opts.sharedConfigLoader.permissions.Readable; readable != nil && readable.IsProtected(path) {
		err.Hint = "the data directory, the cluster secret, the audit log and /proc are never allowed"
	}
	return err
}

var unixSocketArg = regexp.MustCompile(`(?i)(?:^|[=,/])unix:(.+)`)

// checkSocketArgs reports an error for each Unix socket in the directives' arguments that this node's shared_config
// block does not allow.
func (b *builder) checkSocketArgs(list []*Directive) {
	for _, d := range list {
		for _, arg := range d.Args {
			match := unixSocketArg.FindStringSubmatch(arg)
			// An address with variables is checked per request, by package lb.
			if match == nil || (hasVars(arg) && strings.HasSuffix(d.Name, "_pass")) {
				continue
			}
			// Some directives end a socket path at a colon and others at a comma, so require that the path is allowed
			// however it is split.
			for end := range len(match[1]) + 1 {
				if path := match[1][:end]; (end == len(match[1]) || strings.IndexByte(":,", match[1][end]) >= 0) && !b.cfg.AllowedSockets().Allows(path) {
					b.addError(b.pathNotAllowedError(d.Pos, "using the socket", path, "sockets"))
					break
				}
			}
		}
		b.checkSocketArgs(d.Block)
	}
}

// checkSharedConfigPorts reports an error for each listening port that the node's shared_config block does not allow.
func (b *builder) checkSharedConfigPorts() {
	for _, h := range b.cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			for _, l := range s.Listens {
				if l.Unix == "" && !b.cfg.Shared.AllowsPort(l.Port) {
					err := l.Pos.Errorf("listening on port %d is not allowed in a shared configuration", l.Port)
					err.Hint = b.cfg.Shared.portsHint(l.Port)
					b.addError(err)
					break
				}
			}
		}
	}
}
