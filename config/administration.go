package config

import (
	"net/netip"
	"slices"
	"strings"
)

// Administration holds the directives that decide who can reach a node's admin API, and where their actions are logged. They are
// in the main context, so no version of the shared configuration can change them.
type Administration struct {
	APIListens     []APIListen
	ViewerGroup    string // its members get the viewer role on the control socket; optional
	ViewerGroupPos Pos
	AuditLogs      []AuditLog
}

// DefaultAPIPort is the default port of api_listen.
const DefaultAPIPort = 7948

// APIListen is one api_listen directive: an address on which the node serves its admin API over TLS.
type APIListen struct {
	Pos  Pos
	Addr netip.AddrPort
}

// AuditLog is one audit_log directive.
type AuditLog struct {
	Pos    Pos
	Path   string  // absolute path of the file; empty with Syslog
	Syslog *Syslog // nil unless the target is syslog:
}

func administrationDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "api_listen", allowedContexts: InMain, allowedArgs: args1, repeatable: true, apply: setAPIListen},
		{name: "viewer_group", allowedContexts: InMain, allowedArgs: args1, apply: setViewerGroup},
		{name: "audit_log", allowedContexts: InMain, allowedArgs: args1, repeatable: true, apply: setAuditLog},
	}
}

// setAPIListen parses "api_listen address[:port]" and "api_listen port".
func setAPIListen(s *blockScope, d *Directive) error {
	text := d.Args[0]
	if _, isPort := parseNumber(text); isPort {
		text = "0.0.0.0:" + text
	}
	hp, errMsg := parseHostPort(text, DefaultAPIPort, false)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in "%s" of the "api_listen" directive`, errMsg, d.Args[0])
	}
	ip, err := netip.ParseAddr(strings.Trim(hp.host, "[]"))
	if err != nil {
		return d.Pos.Errorf(`"api_listen" must be a port or an IP address with an optional port, not "%s"`, d.Args[0])
	}
	listen := APIListen{Pos: d.Pos, Addr: netip.AddrPortFrom(ip, hp.port)}
	if slices.ContainsFunc(s.mainConfig.APIListens, func(other APIListen) bool { return other.Addr == listen.Addr }) {
		return directiveError(d, "is duplicate")
	}
	s.mainConfig.APIListens = append(s.mainConfig.APIListens, listen)
	s.requireDataDir(d)
	return nil
}

func setViewerGroup(s *blockScope, d *Directive) error {
	if d.Args[0] == "" {
		return directiveError(d, "invalid value")
	}
	s.mainConfig.ViewerGroup = d.Args[0]
	s.mainConfig.ViewerGroupPos = d.Pos
	s.requireDataDir(d)
	return nil
}

// requireDataDir reports an error at the end of the file if d is used without a data directory.
func (s *blockScope) requireDataDir(d *Directive) {
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		if s.mainConfig.Data == "" {
			return d.Pos.Errorf(`"%s" requires the "data" directive`, d.Name)
		}
		return nil
	})
}

// setAuditLog parses "audit_log path" and "audit_log syslog:parameters".
func setAuditLog(s *blockScope, d *Directive) error {
	log := AuditLog{Pos: d.Pos}
	parameters, isSyslog := strings.CutPrefix(d.Args[0], "syslog:")
	switch {
	case isSyslog:
		var err error
		log.Syslog, err = parseSyslog(d, parameters)
		if err != nil {
			return err
		}
	case d.Args[0] == "" || hasVars(d.Args[0]):
		return directiveError(d, "invalid value")
	default:
		log.Path = s.logFile(d.Pos, d.Args[0])
	}
	s.mainConfig.AuditLogs = append(s.mainConfig.AuditLogs, log)
	return nil
}

// auditLogFiles returns the regular files that receive the audit log.
func (a *Administration) auditLogFiles() (paths []string) {
	for _, log := range a.AuditLogs {
		if log.Path != "" && !isLogDevice(log.Path) {
			paths = append(paths, log.Path)
		}
	}
	return paths
}

// checkAPIPorts reports an error for each server that listens on the port of api_listen. It would take requests, and their tokens,
// that are meant for the admin API.
func (b *builder) checkAPIPorts() {
	if len(b.cfg.APIListens) == 0 {
		return
	}
	for _, h := range b.cfg.HTTPAndStreamBlocks() {
		for _, s := range h.Servers {
			for _, l := range s.Listens {
				if l.Unix == "" && slices.ContainsFunc(b.cfg.APIListens, func(api APIListen) bool { return api.Addr.Port() == l.Port }) {
					b.addError(l.Pos.Errorf(`port %d is reserved by "api_listen"`, l.Port))
				}
			}
		}
	}
}
