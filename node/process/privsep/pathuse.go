package privsep

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/configblocks"
)

// pathAction is what the serving process does with a path, in the words of an error message.
type pathAction string

const (
	actionRead    pathAction = "read" // a file, or the files below a directory
	actionAppend  pathAction = "write to"
	actionRun     pathAction = "run"
	actionConnect pathAction = "connect to"
	actionWrite   pathAction = "write to directory"
	actionCreate  pathAction = "use directory" // like actionWrite, and weir creates the directory if it is missing
)

// pathUse is a path that the serving process accesses without the help of the privileged process.
type pathUse struct {
	path      string
	isPattern bool // path is a glob for the files that a name with variables may select
	action    pathAction
	pos       config.Pos
}

// mode returns the argument of access(2) that tests the use.
func (u pathUse) mode() uint32 {
	switch u.action {
	case actionRun:
		return unix.X_OK
	case actionConnect, actionAppend:
		return unix.W_OK
	case actionRead:
		if info, err := os.Stat(u.path); err == nil && !info.IsDir() {
			return unix.R_OK
		}
		return unix.X_OK
	}
	return unix.W_OK | unix.X_OK
}

// pathUses collects the uses of a configuration.
type pathUses []pathUse

// listPathUses returns the uses of the paths that the directives of cfg name. A default, such as the root directory "html", is not one.
func listPathUses(cfg *config.Config) []pathUse {
	var uses pathUses
	uses.addFiles(cfg)
	uses.addSockets(cfg.ParseTree())
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			uses.addCertificates(cfg, slices.Concat(s.TLS.Certificates, s.TLS.CertificateKeys)...)
		}
	}
	for _, s := range configblocks.AllSettings(cfg) {
		uses.add(s.Root.Path.Value, actionRead, s.Root.Path.Pos)
		for _, proxy := range []*config.ProxySettings{s.ProxySettings, s.GRPCSettings} {
			uses.addCertificates(cfg, proxy.TLS.Certificate, proxy.TLS.CertificateKey)
		}
		for _, temp := range []config.TempPath{s.ClientBodyTempPath, s.ProxySettings.TempPath} {
			uses.add(temp.Path, actionCreate, temp.Pos)
		}
		store := s.ProxySettings.Cache.Store
		switch {
		case store.Path.Value != "":
			uses.add(store.Path.Value, actionWrite, store.Path.Pos)
		case store.On:
			uses.add(s.Root.Path.Value, actionWrite, s.Root.Path.Pos)
		}
	}
	if cfg.HTTP != nil {
		for _, cache := range cfg.HTTP.CachePaths {
			uses.add(cache.Path, actionCreate, cache.Pos)
		}
	}
	for _, f := range stateFiles(cfg) {
		uses.add(filepath.Dir(f.Path), actionWrite, f.Pos) // the file is replaced, not overwritten
		if isShared := cfg.Own != nil; isShared {          // see TakeOverFiles
			uses.add(f.Path, actionRead, f.Pos)
		}
	}
	for _, hook := range cfg.DNSHooks {
		uses.add(hook.Program, actionRun, hook.Pos)
	}
	return uses
}

// add adds a use. For a path with variables, it adds one of the directory that precedes them.
func (uses *pathUses) add(path string, action pathAction, pos config.Pos) {
	path, _, hasVariables := strings.Cut(path, "$")
	if !filepath.IsAbs(path) || pos.IsZero() {
		return
	}
	if hasVariables && !pathExists(path) {
		path = filepath.Dir(path)
	}
	*uses = append(*uses, pathUse{path: filepath.Clean(path), action: action, pos: pos})
}

// addFile is add for the name of a file. If it has variables, it also adds a use of the files that they may select.
func (uses *pathUses) addFile(f config.NamedFile, dirAction, fileAction pathAction) {
	uses.add(f.Path, dirAction, f.Pos)
	if pattern := config.VariableReference.ReplaceAllString(f.Path, "*"); pattern != f.Path && filepath.IsAbs(pattern) {
		*uses = append(*uses, pathUse{path: pattern, isPattern: true, action: fileAction, pos: f.Pos})
	}
}

// addCertificates adds the certificates and keys whose names have variables, which Config.NamedFiles lacks.
func (uses *pathUses) addCertificates(cfg *config.Config, names ...config.Text) {
	for _, name := range names {
		path := name.Value
		if strings.Index(path, "$") < 1 || strings.HasPrefix(path, "data:") { // a leading variable may give any path
			continue
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(cfg.ConfPrefix, path)
		}
		uses.addFile(config.NamedFile{Path: path, Pos: name.Pos}, actionRead, actionRead)
	}
}

// addFiles adds the files that the privileged process does not open: those of requests, and the inputs of a shared configuration.
func (uses *pathUses) addFiles(cfg *config.Config) {
	localFiles := cfg.LocalConfig().NamedFiles()
	for _, f := range cfg.NamedFiles() {
		_, variablePart, hasVariables := strings.Cut(f.Path, "$")
		switch f.Use {
		case config.FileRequestInput:
			uses.addFile(f, actionRead, actionRead)
		case config.FileInput, config.FileOptionalInput:
			if cfg.Own != nil && !slices.Contains(localFiles, f) {
				uses.add(f.Path, actionRead, f.Pos)
			}
		case config.FileLog:
			if strings.Contains(variablePart, "/") { // the log is in a subdirectory
				uses.addFile(f, actionRead, actionAppend)
			} else if hasVariables {
				uses.addFile(f, actionWrite, actionAppend)
			}
		}
	}
}

// addSockets adds the Unix sockets of servers, syslog daemons and collectors.
func (uses *pathUses) addSockets(list []*config.Directive) {
	for _, d := range list {
		uses.addSockets(d.Block)
		isClient := d.Name == "server" || d.Name == "endpoint" || strings.HasSuffix(d.Name, "_pass") || strings.HasSuffix(d.Name, "_log")
		if !isClient || len(d.Args) == 0 {
			continue
		}
		_, path, _ := strings.Cut(d.Args[0], "unix:")
		if end := strings.IndexAny(path, ":,"); end >= 0 { // a URI or a parameter follows
			path = path[:end]
		}
		if !strings.Contains(path, "$") {
			uses.add(path, actionConnect, d.Pos)
		}
	}
}

// stateFiles returns the state files of the upstreams and key-value zones.
func stateFiles(cfg *config.Config) (files []config.NamedFile) {
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, u := range h.Upstreams {
			files = append(files, config.NamedFile{Path: u.State, Pos: u.StatePos})
		}
		for _, z := range h.KeyvalZones {
			files = append(files, config.NamedFile{Path: z.State, Pos: z.Pos})
		}
	}
	return slices.DeleteFunc(files, func(f config.NamedFile) bool { return f.Path == "" })
}

// workerDirs returns the temporary and cache directories, which belong to the worker user.
func workerDirs(cfg *config.Config) []string {
	dirs := TempPaths(cfg)
	if cfg.HTTP != nil {
		for _, cache := range cfg.HTTP.CachePaths {
			if pathExists(filepath.Dir(cache.Path)) { // a missing parent may be an unmounted disk; do not create the cache there
				dirs = append(dirs, cache.Path)
			}
		}
	}
	return dirs
}
