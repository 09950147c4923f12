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
	write bool // else it is read
}

// fileUses gives the files of cfg that are opened when it is loaded, or when logs
// are reopened. Names with variables are left out, they are opened by requests.
func fileUses(cfg *config.Config) []fileUse {
	uses := errorLogUses(cfg.ErrorLogs)
	for _, s := range blocks(cfg) {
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

// upstreamTLSUses are the files of TLS towards upstreams.
func upstreamTLSUses(t *config.ProxyTLS) []fileUse {
	return []fileUse{
		{t.Certificate.Value, t.Certificate.Pos, false},
		{t.CertificateKey.Value, t.CertificateKey.Pos, false},
		{t.PasswordFile, t.Pos.PasswordFile, false},
		{t.TrustedCertificate, t.Pos.TrustedCertificate, false},
		{t.CRL, t.Pos.CRL, false},
	}
}

// isPlainPath reports whether path names a file: it is given, without
// variables, and neither data nor a key of an engine.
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

// blocks gives the settings of http and stream, of every server and location in
// them, and of what stands in "if" and "limit_except".
func blocks(cfg *config.Config) (list []*config.Settings) {
	for _, h := range cfg.Blocks() {
		list = append(list, &h.Settings)
		for _, s := range h.Servers {
			list = append(list, s.Settings)
			list = appendBlocks(list, s.Locations, s.Rewrite)
		}
	}
	return list
}

func appendBlocks(list []*config.Settings, locations []*config.Location, rewrite []config.Instruction) []*config.Settings {
	for _, step := range rewrite {
		if i, ok := step.(*config.If); ok {
			locations = append(locations[:len(locations):len(locations)], i.Body)
		}
	}
	for _, l := range locations {
		list = appendBlocks(append(list, l.Settings), l.Locations, l.Rewrite)
		if l.LimitExcept != nil {
			list = appendBlocks(list, []*config.Location{l.LimitExcept.Body}, nil)
		}
	}
	return list
}

// tempPaths gives the directories of temporary files.
func tempPaths(cfg *config.Config) []string {
	var list []string
	for _, s := range blocks(cfg) {
		for _, path := range []string{s.ClientBodyTempPath.Path, s.ProxySettings.TempPath.Path} {
			if !slices.Contains(list, path) {
				list = append(list, path)
			}
		}
	}
	return list
}

// cachePaths gives the directories of caches.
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

// inventory is what a configuration names that takes the rights of the start. The
// serving process and its keeper each make it of the same text, so that a number
// is enough to say what is meant.
type inventory struct {
	uses      []fileUse
	items     map[fileItem]uint32 // places in uses
	listens   []config.Listen
	pid       string
	files     int64 // see fileLimit
	errorLogs []config.ErrorLog
	addresses []config.VirtualAddress
}

// fileItem is a file with what is done with it.
type fileItem struct {
	path  string
	write bool
}

func takeInventory(cfg *config.Config) *inventory {
	n := &inventory{
		uses: fileUses(cfg), items: map[fileItem]uint32{}, pid: cfg.PID,
		files: fileLimit(&cfg.Main), errorLogs: cfg.ErrorLogs,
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

// socket finds the listen directive of a socket.
func (n *inventory) socket(s *listen.Spec) (item uint32, named bool) {
	i := slices.IndexFunc(n.listens, func(l config.Listen) bool {
		if s.Path != "" || l.Unix != "" {
			return l.Unix == s.Path
		}
		return l.UDP == s.UDP && (l.Addr == s.Addr || l.Host != "" && l.Port == s.Addr.Port())
	})
	return uint32(max(i, 0)), i >= 0
}

// keeps tells whether a pid file or socket belongs to the configuration.
func (n *inventory) keeps(path string) bool {
	return n.pid != "" && (path == n.pid || path == controlBeside(n.pid)) ||
		slices.ContainsFunc(n.listens, func(l config.Listen) bool { return l.Unix == path })
}
