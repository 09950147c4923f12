package privsep

import (
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/pidfile"
)

// configuredFile is a file that a configuration names.
type configuredFile struct {
	path       string
	pos        config.Pos
	forWriting bool // the file is opened for writing, not reading
}

// configuredFiles returns the files that are opened when cfg is loaded or logs are reopened. It omits names with variables,
// which are opened per request.
func configuredFiles(cfg *config.Config) []configuredFile {
	uses := errorLogFiles(cfg.ErrorLogs)
	for _, l := range cfg.AuditLogs {
		uses = append(uses, configuredFile{l.Path, l.Pos, true})
	}
	for _, s := range AllSettings(cfg) {
		uses = append(uses, errorLogFiles(s.ErrorLogs)...)
		for _, l := range s.AccessLogs {
			uses = append(uses, configuredFile{l.Path.Value, l.Pos, true})
		}
		uses = append(uses, upstreamTLSFiles(&s.ProxySettings.TLS)...)
		uses = append(uses, upstreamTLSFiles(&s.GRPCSettings.TLS)...)
	}
	for _, p := range cfg.Providers {
		for _, name := range p.Files() {
			uses = append(uses, configuredFile{name, p.Pos, false})
		}
	}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			uses = append(uses, serverTLSFiles(&s.TLS)...)
			uses = append(uses, configuredFile{s.HTTP3.HostKeyFile, s.HTTP3.HostKeyPos, false})
		}
		for _, u := range h.Upstreams {
			uses = append(uses, configuredFile{u.State, u.StatePos, false})
		}
		for _, g := range h.Databases {
			uses = append(uses, configuredFile{g.File, g.Pos, false})
		}
		if e := h.OTel.Exporter; e != nil {
			uses = append(uses, configuredFile{e.TrustedCertificate, e.Pos, false})
		}
		for _, p := range h.OIDCProviders {
			uses = append(uses, configuredFile{p.TrustedCertificate, p.Pos, false}, configuredFile{p.CRL, p.Pos, false})
		}
		for _, k := range h.StickyKeys {
			uses = append(uses, configuredFile{k.File, k.Pos, false})
		}
	}
	for _, issuer := range cfg.ACMEIssuers() {
		for _, name := range issuer.Files() {
			uses = append(uses, configuredFile{name, issuer.Pos, false})
		}
	}
	uses = slices.DeleteFunc(uses, func(u configuredFile) bool { return !isLiteralFilePath(u.path) })
	// Remove duplicates: an inherited setting names the same file in every block.
	seen := map[configuredFile]bool{}
	return slices.DeleteFunc(uses, func(u configuredFile) bool {
		known := seen[configuredFile{path: u.path, forWriting: u.forWriting}]
		seen[configuredFile{path: u.path, forWriting: u.forWriting}] = true
		return known
	})
}

// upstreamTLSFiles returns the files used for TLS to upstreams.
func upstreamTLSFiles(t *config.ProxyTLS) []configuredFile {
	return []configuredFile{
		{t.Certificate.Value, t.Certificate.Pos, false},
		{t.CertificateKey.Value, t.CertificateKey.Pos, false},
		{t.PasswordFile, t.Pos.PasswordFile, false},
		{t.TrustedCertificate, t.Pos.TrustedCertificate, false},
		{t.CRL, t.Pos.CRL, false},
	}
}

// isLiteralFilePath reports whether path is a literal file name: not empty, without variables, and neither inline data nor an
// engine key.
func isLiteralFilePath(path string) bool {
	return filepath.IsAbs(path) && !strings.Contains(path, "$")
}

func errorLogFiles(list []config.ErrorLog) []configuredFile {
	var uses []configuredFile
	for _, l := range list {
		uses = append(uses, configuredFile{l.Path, l.Pos, true})
	}
	return uses
}

func serverTLSFiles(t *config.TLS) []configuredFile {
	var uses []configuredFile
	for _, text := range slices.Concat(t.Certificates, t.CertificateKeys) {
		uses = append(uses, configuredFile{text.Value, text.Pos, false})
	}
	for _, name := range t.SessionTicketKeys {
		uses = append(uses, configuredFile{name, t.Pos.SessionTicketKeys, false})
	}
	return append(uses,
		configuredFile{t.PasswordFile, t.Pos.PasswordFile, false},
		configuredFile{t.ClientCertificate, t.Pos.ClientCertificate, false},
		configuredFile{t.TrustedCertificate, t.Pos.TrustedCertificate, false},
		configuredFile{t.CRL, t.Pos.CRL, false})
}

// BlockSettings holds the inherited settings of one block.
type BlockSettings struct {
	*config.Settings
	config.ProtocolSettings
}

// AllSettings returns the settings of every http, stream, server, location, "if" and "limit_except" block. Blocks that share
// their settings may have one element.
func AllSettings(cfg *config.Config) (list []BlockSettings) {
	for _, h := range cfg.HTTPAndStreamBlocks() {
		list = append(list, BlockSettings{&h.Settings, h.ProtocolSettings})
		for _, s := range h.Servers {
			list = appendIfChanged(list, BlockSettings{s.Settings, s.ProtocolSettings})
			list = appendSettings(list, s.Locations, s.Rewrite)
		}
	}
	return list
}

// appendIfChanged appends s unless it equals the last element, as the settings of most blocks do.
func appendIfChanged(list []BlockSettings, s BlockSettings) []BlockSettings {
	if list[len(list)-1] == s {
		return list
	}
	return append(list, s)
}

func appendSettings(list []BlockSettings, locations []*config.Location, rewrite []config.RewriteInstruction) []BlockSettings {
	for _, step := range rewrite {
		if i, ok := step.(*config.If); ok {
			locations = append(locations[:len(locations):len(locations)], i.Body)
		}
	}
	for _, l := range locations {
		list = appendSettings(appendIfChanged(list, BlockSettings{l.Settings, l.ProtocolSettings}), l.Locations, l.Rewrite)
		if l.Proxy != nil && l.Proxy.Kind.IsCGI() { // FastCGI and similar protocols keep their settings in l.Proxy, not l.Settings
			list = append(list, BlockSettings{l.Settings, config.ProtocolSettings{ProxySettings: l.Proxy.UpstreamSettings, GRPCSettings: l.GRPCSettings}})
		}
		if l.LimitExcept != nil {
			list = appendSettings(list, []*config.Location{l.LimitExcept.Body}, nil)
		}
	}
	return list
}

// TempPaths returns the directories for temporary files.
func TempPaths(cfg *config.Config) []string {
	var list []string
	for _, s := range AllSettings(cfg) {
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
	fileIndex     map[fileAccessKey]uint32 // position of each file in files
	listens       []config.Listen
	pidFile       string
	maxOpenFiles  int64 // descriptor limit derived from worker_rlimit_nofile
	errorLogs     []config.ErrorLog
	virtualIPs    []config.VirtualIP
	loopbackAddrs []netip.Addr
	bgp           *config.BGP          // may be nil
	sharedConfig  *config.SharedConfig // the shared_config block, which limits the files and ports that the cluster-wide configuration may use; may be nil
}

// fileAccessKey is a file and its access mode.
type fileAccessKey struct {
	path       string
	forWriting bool
}

func listPrivilegedResources(cfg *config.Config) *privilegedResources {
	inv := &privilegedResources{
		files: configuredFiles(cfg), fileIndex: map[fileAccessKey]uint32{}, pidFile: cfg.PID,
		maxOpenFiles: totalOpenFileLimit(&cfg.Main), errorLogs: cfg.ErrorLogs, sharedConfig: cfg.Shared,
		loopbackAddrs: cfg.LoopbackAddrs(), bgp: cfg.BGP,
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
	for i, u := range inv.files {
		inv.fileIndex[fileAccessKey{u.path, u.forWriting}] = uint32(i)
	}
	for _, h := range cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			inv.listens = append(inv.listens, s.Listens...)
		}
	}
	return inv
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
