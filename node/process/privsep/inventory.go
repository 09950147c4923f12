package privsep

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/process/pidfile"
)

// configuredFile is a file that a configuration names, and its access mode.
type configuredFile struct {
	path       string
	forWriting bool // the file is opened for writing, not reading
}

// TempPaths returns the directories for temporary files.
func TempPaths(cfg *config.Config) []string {
	var list []string
	for _, s := range configblocks.AllSettings(cfg) {
		for _, path := range []string{s.ClientBodyTempPath.Path, s.ProxySettings.TempPath.Path} {
			if !slices.Contains(list, path) {
				list = append(list, path)
			}
		}
	}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, c := range h.CachePaths {
			if c.TempPath != "" && !slices.Contains(list, c.TempPath) {
				list = append(list, c.TempPath)
			}
		}
	}
	return list
}

// privilegedResources lists the resources of a configuration that may need root privileges. The serving and the privileged
// process build it from the same text, so requests can refer to items by index.
type privilegedResources struct {
	files         []configuredFile
	fileIndex     map[configuredFile]uint32 // position of each file in files
	listens       []config.Listen
	cacheDirs     []string
	allowsAnyPort bool
	pidFile       string
	maxOpenFiles  int64 // descriptor limit derived from worker_rlimit_nofile
	errorLogs     []config.ErrorLog
	virtualIPs    []config.VirtualIP
	loopbackAddrs []netip.Addr
	programs      []*config.Program
	bgp           *config.BGP          // may be nil
	sharedConfig  *config.SharedConfig // the shared_config block, which limits the files and ports that the cluster-wide configuration may use; may be nil
}

func listPrivilegedResources(cfg *config.Config) *privilegedResources {
	inv := &privilegedResources{
		fileIndex: map[configuredFile]uint32{}, pidFile: cfg.PID,
		maxOpenFiles: totalOpenFileLimit(&cfg.Main), errorLogs: cfg.ErrorLogs, sharedConfig: cfg.Shared,
		loopbackAddrs: cfg.LoopbackAddrs(), bgp: cfg.BGP, programs: cfg.Programs(),
	}
	if cfg.Cluster != nil {
		inv.virtualIPs = cfg.Cluster.Addresses
		if d := cfg.Cluster.DNS; d != nil {
			inv.listens = append(inv.listens, config.Listen{Addr: d.Listen, UDP: true}, config.Listen{Addr: d.Listen})
		}
	}
	for _, l := range cfg.APIListens {
		inv.listens = append(inv.listens, config.Listen{Addr: l.Addr})
	}
	inv.addNamedFiles(cfg.NamedFiles())
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, cache := range h.CachePaths {
			inv.cacheDirs = append(inv.cacheDirs, cache.Path)
		}
		for _, s := range h.Servers {
			inv.listens = append(inv.listens, s.Listens...)
		}
	}
	return inv
}

// Extras is what the serving process may use although the configuration file does not name it, because blocks are generated later.
type Extras struct {
	Files   []config.NamedFile
	AnyPort bool
}

// with adds extras to inv, and returns it.
func (inv *privilegedResources) with(extras Extras) *privilegedResources {
	inv.addNamedFiles(extras.Files)
	inv.allowsAnyPort = extras.AnyPort
	return inv
}

// addNamedFiles adds the inputs and logs among files.
func (inv *privilegedResources) addNamedFiles(files []config.NamedFile) {
	for _, f := range files {
		switch f.Use {
		case config.FileInput, config.FileOptionalInput:
			inv.addFile(configuredFile{path: f.Path})
		case config.FileLog:
			inv.addFile(configuredFile{path: f.Path, forWriting: true})
		}
	}
}

// addFile adds a file once. It omits a name with variables, which is opened per request.
func (inv *privilegedResources) addFile(f configuredFile) {
	if _, known := inv.fileIndex[f]; known || strings.Contains(f.path, "$") {
		return
	}
	inv.fileIndex[f] = uint32(len(inv.files))
	inv.files = append(inv.files, f)
}

// findListen returns the index of a socket's listen directive.
func (inv *privilegedResources) findListen(s *listen.AddressSpec) (item uint32, named bool) {
	i := slices.IndexFunc(inv.listens, func(l config.Listen) bool {
		if s.UnixPath != "" || l.Unix != "" {
			return l.Unix == s.UnixPath
		}
		return l.UDP == s.UDP && (l.Addr == s.Addr || (l.Host != "" && l.Port == s.Addr.Port()))
	})
	return uint32(max(i, 0)), i >= 0
}

// isPIDFileOrSocket reports whether path is the configuration's pid file, its control socket or one of its Unix
// listening sockets.
func (inv *privilegedResources) isPIDFileOrSocket(path string) bool {
	return (inv.pidFile != "" && (path == inv.pidFile || path == pidfile.ControlSocketPath(inv.pidFile))) ||
		slices.ContainsFunc(inv.listens, func(l config.Listen) bool { return l.Unix == path })
}
