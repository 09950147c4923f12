package node

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/listen"
)

// fileUse is a file that a configuration names.
type fileUse struct {
	path  string
	pos   config.Pos
	write bool // false means read
}

// fileUses returns the files that are opened when cfg is loaded or logs are reopened. It omits names with variables,
// which are opened per request.
func fileUses(cfg *config.Config) []fileUse {
	uses := errorLogUses(cfg.ErrorLogs)
	for _, s := range allSettings(cfg) {
		uses = append(uses, errorLogUses(s.ErrorLogs)...)
		for _, l := range s.AccessLogs {
			uses = append(uses, fileUse{l.Path.Value, l.Pos, true})
		}
		uses = append(uses, upstreamTLSUses(&s.ProxySettings.TLS)...)
		uses = append(uses, upstreamTLSUses(&s.GRPCSettings.TLS)...)
	}
	for _, h := range cfg.Blocks() {
		for _, s := range h.Servers {
			uses = append(uses, tlsUses(&s.TLS)...)
		}
		for _, u := range h.Upstreams {
			uses = append(uses, fileUse{u.State, u.StatePos, false})
		}
		for _, g := range h.Databases {
			uses = append(uses, fileUse{g.File, g.Pos, false})
		}
		for _, k := range h.StickyKeys {
			uses = append(uses, fileUse{k.File, k.Pos, false})
		}
	}
	uses = slices.DeleteFunc(uses, func(u fileUse) bool { return !isPlainPath(u.path) })
	// Inherited settings name the same file in every block.
	seen := map[fileUse]bool{}
	return slices.DeleteFunc(uses, func(u fileUse) bool {
		known := seen[fileUse{path: u.path, write: u.write}]
		seen[fileUse{path: u.path, write: u.write}] = true
		return known
	})
}

// upstreamTLSUses returns the files used for TLS to upstreams.
func upstreamTLSUses(t *config.ProxyTLS) []fileUse {
	return []fileUse{
		{t.Certificate.Value, t.Certificate.Pos, false},
		{t.CertificateKey.Value, t.CertificateKey.Pos, false},
		{t.PasswordFile, t.Pos.PasswordFile, false},
		{t.TrustedCertificate, t.Pos.TrustedCertificate, false},
		{t.CRL, t.Pos.CRL, false},
	}
}

// isPlainPath reports whether path is a literal file name: not empty, without variables, and neither inline data nor an
// engine key.
func isPlainPath(path string) bool {
	return filepath.IsAbs(path) && !strings.Contains(path, "$")
}

func errorLogUses(list []config.ErrorLog) []fileUse {
	var uses []fileUse
	for _, l := range list {
		uses = append(uses, fileUse{l.Path, l.Pos, true})
	}
	return uses
}

func tlsUses(t *config.TLS) []fileUse {
	var uses []fileUse
	for _, text := range slices.Concat(t.Certificates, t.CertificateKeys) {
		uses = append(uses, fileUse{text.Value, text.Pos, false})
	}
	for _, name := range t.SessionTicketKeys {
		uses = append(uses, fileUse{name, t.Pos.SessionTicketKeys, false})
	}
	return append(uses,
		fileUse{t.PasswordFile, t.Pos.PasswordFile, false},
		fileUse{t.ClientCertificate, t.Pos.ClientCertificate, false},
		fileUse{t.TrustedCertificate, t.Pos.TrustedCertificate, false},
		fileUse{t.CRL, t.Pos.CRL, false})
}

// allSettings returns the settings of every http, stream, server, location, "if" and "limit_except" block.
func allSettings(cfg *config.Config) (list []*config.Settings) {
	for _, h := range cfg.Blocks() {
		list = append(list, &h.Settings)
		for _, s := range h.Servers {
			list = append(list, s.Settings)
			list = appendSettings(list, s.Locations, s.Rewrite)
		}
	}
	return list
}

func appendSettings(list []*config.Settings, locations []*config.Location, rewrite []config.Instruction) []*config.Settings {
	for _, step := range rewrite {
		if i, ok := step.(*config.If); ok {
			locations = append(locations[:len(locations):len(locations)], i.Body)
		}
	}
	for _, l := range locations {
		list = appendSettings(append(list, l.Settings), l.Locations, l.Rewrite)
		if l.LimitExcept != nil {
			list = appendSettings(list, []*config.Location{l.LimitExcept.Body}, nil)
		}
	}
	return list
}

// tempPaths returns the directories for temporary files.
func tempPaths(cfg *config.Config) []string {
	var list []string
	for _, s := range allSettings(cfg) {
		for _, path := range []string{s.ClientBodyTempPath.Path, s.ProxySettings.TempPath.Path} {
			if !slices.Contains(list, path) {
				list = append(list, path)
			}
		}
	}
	return list
}

// cachePaths returns the cache directories.
func cachePaths(cfg *config.Config) []string {
	var list []string
	if cfg.HTTP == nil {
		return nil
	}
	for _, p := range cfg.HTTP.CachePaths {
		list = append(list, p.Path)
	}
	return list
}

// inventory lists the resources of a configuration that may need root privileges. The serving and the privileged
// process build it from the same text, so requests can refer to items by index.
type inventory struct {
	uses         []fileUse
	items        map[fileItem]uint32 // indexes into uses
	listens      []config.Listen
	pid          string
	maxOpenFiles int64 // see fileLimit
	errorLogs    []config.ErrorLog
	addresses    []config.VirtualIP
}

// fileItem is a file and its access mode.
type fileItem struct {
	path  string
	write bool
}

func newInventory(cfg *config.Config) *inventory {
	n := &inventory{
		uses: fileUses(cfg), items: map[fileItem]uint32{}, pid: cfg.PID,
		maxOpenFiles: fileLimit(&cfg.Main), errorLogs: cfg.ErrorLogs,
	}
	if cfg.Cluster != nil {
		n.addresses = cfg.Cluster.Addresses
		if d := cfg.Cluster.DNS; d != nil {
			n.listens = append(n.listens, config.Listen{Addr: d.Listen, UDP: true}, config.Listen{Addr: d.Listen})
		}
	}
	for i, u := range n.uses {
		n.items[fileItem{u.path, u.write}] = uint32(i)
	}
	for _, h := range cfg.Blocks() {
		for _, s := range h.Servers {
			n.listens = append(n.listens, s.Listens...)
		}
	}
	return n
}

// findListen returns the index of a socket's listen directive.
func (n *inventory) findListen(s *listen.Spec) (item uint32, named bool) {
	i := slices.IndexFunc(n.listens, func(l config.Listen) bool {
		if s.Path != "" || l.Unix != "" {
			return l.Unix == s.Path
		}
		return l.UDP == s.UDP && (l.Addr == s.Addr || l.Host != "" && l.Port == s.Addr.Port())
	})
	return uint32(max(i, 0)), i >= 0
}

// hasPath reports whether a pid file or socket belongs to the configuration.
func (n *inventory) hasPath(path string) bool {
	return n.pid != "" && (path == n.pid || path == controlPathForPID(n.pid)) ||
		slices.ContainsFunc(n.listens, func(l config.Listen) bool { return l.Unix == path })
}
