package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// normalizer rewrites the directives of a valid configuration for its Fingerprint. It drops what may differ between nodes, and
// gives equivalent spellings one form. A directive that it does not know counts as written. See FingerprintVersion before changing it.
type normalizer struct {
	baseDirs []string // the directories from which relative paths start, with a trailing slash
	usesQUIC bool
	usesOIDC bool
}

// normalizedDirective is a directive in the form that is hashed.
type normalizedDirective struct {
	orderGroup string // the order of two directives in a block counts only if they are in the same group
	name       string
	args       []string
	block      *Directive // the original directive if it has a block; otherwise nil
}

func newNormalizer(cfg *Config) normalizer {
	n := normalizer{baseDirs: []string{cfg.ConfPrefix, cfg.Prefix}}
	if cfg.HTTP != nil {
		n.usesQUIC = slices.ContainsFunc(cfg.HTTP.Servers, func(srv *Server) bool { return !srv.QUIC.IsZero() })
		n.usesOIDC = len(cfg.HTTP.OIDCProviders) > 0
	}
	return n
}

// appendBlock appends the directives of a block that count, in source order.
func (n *normalizer) appendBlock(list []normalizedDirective, block *Directive) []normalizedDirective {
	if block.Name == "types" {
		return append(list, normalizeTypes(block)...)
	}
	usedProtocols := map[string]bool{}
	for _, d := range block.Block {
		switch {
		case d.spec == nil:
			list = append(list, normalizeEntry(block, d))
		case !d.hasEffect(), isNodeLocal(d.Name), !n.usesQUIC && isHTTP3Setting(d.Name):
		case !n.usesOIDC && (d.Name == "auth_oidc" || d.Name == "oidc_provider"):
		case isUnusedCGISetting(block, d.Name, usedProtocols):
		default:
			list = n.appendDirective(list, d)
		}
	}
	hasListen := func(d *Directive) bool { return d.Name == "listen" }
	if block.Name == "server" && !slices.ContainsFunc(block.Block, hasListen) {
		list = n.appendListen(list, []string{"80"})
	}
	return list
}

// hasEffect reports whether weir acts on d. It needs no session cache, but "ssl_session_cache off" disables session tickets.
func (d *Directive) hasEffect() bool {
	return d.spec.supportLevel == Supported || d.Name == "ssl_session_cache"
}

// isNodeLocal reports whether a directive may differ between nodes although it has an effect.
func isNodeLocal(name string) bool {
	return name == "access_log" || name == "error_log" || strings.HasPrefix(name, "open_file_cache")
}

func isHTTP3Setting(name string) bool {
	return strings.HasPrefix(name, "http3") || strings.HasPrefix(name, "quic_") || name == "ssl_early_data"
}

// isUnusedCGISetting reports whether name configures FastCGI, uwsgi or SCGI in a block that does not use the protocol. used caches
// the answers for the block.
func isUnusedCGISetting(block *Directive, name string, used map[string]bool) bool {
	protocol, setting, _ := strings.Cut(name, "_")
	if !slices.Contains([]string{"fastcgi", "uwsgi", "scgi"}, protocol) {
		return false
	}
	if setting == "index" || setting == "split_path_info" { // they define variables, which need no fastcgi_pass
		return false
	}
	if _, known := used[protocol]; !known {
		used[protocol] = block.contains(protocol+"_pass") || block.contains(protocol+"_cache_purge")
	}
	return !used[protocol]
}

// contains reports whether d or a directive nested in it has the given name.
func (d *Directive) contains(name string) bool {
	return d.Name == name || slices.ContainsFunc(d.Block, func(child *Directive) bool { return child.contains(name) })
}

// normalizeTypes returns one entry for each extension of a types block.
func normalizeTypes(block *Directive) []normalizedDirective {
	types := map[string]string{}
	for _, d := range block.Block {
		for _, extension := range d.Args {
			types[ascii.ToLower(extension)] = d.Name
		}
	}
	var list []normalizedDirective
	for _, extension := range slices.Sorted(maps.Keys(types)) {
		list = append(list, normalizedDirective{name: types[extension], args: []string{extension}})
	}
	return list
}

// normalizeEntry normalizes a line of a block that has its own syntax, such as map.
func normalizeEntry(block, d *Directive) normalizedDirective {
	entry := normalizedDirective{name: d.Name, args: d.Args}
	switch block.Name {
	case "acme_issuer", "match", "oidc_provider", "otel_exporter":
		entry.orderGroup = d.Name
	case "map", "num_map", "geo":
		if d.Name == "default" || d.Name == "volatile" {
			entry.orderGroup = d.Name
		}
	}
	return entry
}

// appendDirective appends the normalized form of d, which may consist of several directives.
func (n *normalizer) appendDirective(list []normalizedDirective, d *Directive) []normalizedDirective {
	switch d.Name {
	case "listen":
		return n.appendListen(list, d.Args)
	case "server_name":
		for _, name := range d.Args {
			if !strings.HasPrefix(name, "~") {
				name = ascii.ToLower(name)
			}
			list = append(list, normalizedDirective{orderGroup: d.Name, name: d.Name, args: []string{name}})
		}
		return list
	}
	normalized := normalizedDirective{orderGroup: orderGroupOf(d), name: d.Name, args: n.normalizeArgs(d)}
	if d.Open {
		normalized.block = d
	}
	return append(list, normalized)
}

// appendListen appends a listen directive for each port in its range, without the address and port.
func (n *normalizer) appendListen(list []normalizedDirective, args []string) []normalizedDirective {
	params := slices.Clone(args[1:])
	if i := slices.Index(params, "default"); i >= 0 {
		params[i] = "default_server"
	}
	params = n.normalizeParams(params)
	normalized := normalizedDirective{orderGroup: "listen " + strings.Join(params, " "), name: "listen", args: params}
	var l Listen
	lastPort, _ := l.parseAddress(args[0])
	for range int(lastPort-l.Port) + 1 {
		list = append(list, normalized)
	}
	return list
}

// orderGroupOf returns a name that is the same for directives whose order matters.
func orderGroupOf(d *Directive) string {
	switch d.Name {
	case "allow", "deny":
		return "allow"
	case "break", "if", "return", "rewrite", "set", "set_escape_uri", "set_unescape_uri":
		return "rewrite"
	case "more_set_headers", "more_clear_headers":
		return "more_set_headers"
	case "more_set_input_headers", "more_clear_input_headers":
		return "more_set_input_headers"
	case "map", "num_map":
		return "map"
	case "hash", "ip_hash", "least_conn", "least_time", "random", "sticky", "sticky_cookie_insert":
		return "balancing method"
	case "api", "dashboard", "empty_gif", "flv", "live", "metrics", "mp4", "ready", "stub_status", "vhost_traffic_status_display":
		return "content handler"
	}
	isPurgeLocation := strings.HasSuffix(d.Name, "_cache_purge") && len(d.Args) == 2
	if isPurgeLocation || strings.HasSuffix(d.Name, "_pass") {
		return "content handler"
	}
	return d.Name
}

// normalizeArgs returns the normalized arguments of d, which it does not modify.
func (n *normalizer) normalizeArgs(d *Directive) []string {
	args := slices.Clone(d.Args)
	switch {
	case len(args) == 0:
		return nil
	case d.spec.allowedArgs&argsFlag != 0:
		return []string{ascii.ToLower(args[0])}
	case strings.HasSuffix(d.Name, "_cache_path"):
		return append(args[:1], n.normalizeParams(args[1:])...)
	case takesKeywordSet(d.Name):
		slices.Sort(args)
		return args
	}
	switch d.Name {
	case "location":
		return splitLocationModifier(args)
	case "if":
		return trimParentheses(args)
	case "log_format":
		return []string{args[0], strings.Join(args[1:], "")}
	case "server", "queue":
		return append(args[:1], n.normalizeParams(args[1:])...)
	case "health_check", "keyval_zone", "limit_conn_zone", "limit_req", "limit_req_zone", "outlier_detection", "retry_budget":
		return n.normalizeParams(args)
	case "resolver", "sticky":
		n.normalizeParamValues(args)
		return args
	}
	for i, arg := range args {
		args[i] = normalizeUnit(d.Name, arg)
	}
	return args
}

// takesKeywordSet reports whether the order of a directive's arguments does not matter.
func takesKeywordSet(name string) bool {
	suffixes := []string{"_ignore_headers", "_next_upstream", "_protocols", "_proxied", "_types", "_use_stale"}
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// normalizeParamValues normalizes the arguments of the form NAME=VALUE in place.
func (n *normalizer) normalizeParamValues(params []string) {
	for i, p := range params {
		if name, value, ok := strings.Cut(p, "="); ok {
			params[i] = name + "=" + normalizeUnit(name, n.relativePath(value))
		}
	}
}

// normalizeParams normalizes and sorts parameters whose order does not matter, in place.
func (n *normalizer) normalizeParams(params []string) []string {
	n.normalizeParamValues(params)
	slices.SortStableFunc(params, func(a, b string) int { // stable, because the last of a repeated parameter wins
		nameA, _, _ := strings.Cut(a, "=")
		nameB, _, _ := strings.Cut(b, "=")
		return strings.Compare(nameA, nameB)
	})
	return params
}

// normalizeUnit converts a time or a size to one unit. The last word in the name of the directive or parameter tells which it is,
// because "1m" could be either.
func normalizeUnit(name, value string) string {
	switch name[strings.LastIndexByte(name, '_')+1:] {
	case "age", "delay", "expires", "inactive", "interval", "jitter", "leeway", "start", "time", "timeout", "valid":
		if duration, ok := parseTime(value, false); ok {
			return strconv.FormatInt(duration.Milliseconds(), 10) + "ms"
		}
	case "after", "buffers", "free", "length", "offset", "rate", "rcvbuf", "size", "slice", "sndbuf", "window", "zone":
		start := strings.LastIndexByte(value, ':') + 1 // a zone is NAME:SIZE
		if size, ok := parseOffset(value[start:]); ok {
			return value[:start] + strconv.FormatInt(size, 10)
		}
	}
	return value
}

// splitLocationModifier turns the arguments of "location =/a" into those of "location = /a".
func splitLocationModifier(args []string) []string {
	for _, modifier := range []string{"=", "^~", "~*", "~"} {
		if pattern, ok := strings.CutPrefix(args[0], modifier); ok && len(args) == 1 {
			return []string{modifier, pattern}
		}
	}
	return args
}

// trimParentheses removes the parentheses around the condition of an if, which may or may not be arguments of their own.
func trimParentheses(args []string) []string {
	if args[0] == "(" {
		args = args[1:]
	} else {
		args[0] = strings.TrimPrefix(args[0], "(")
	}
	last := len(args) - 1
	if args[last] == ")" {
		return args[:last]
	}
	args[last] = strings.TrimSuffix(args[last], ")")
	return args
}

// relativePath strips the installation directory from a path.
func (n *normalizer) relativePath(name string) string {
	for _, dir := range n.baseDirs {
		if rest, ok := strings.CutPrefix(name, dir); ok && dir != "/" {
			return rest
		}
	}
	return name
}
