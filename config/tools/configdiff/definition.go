package configdiff

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// definition is something that settings refer to by name. Its id does not depend on that name, so a rename is no change.
type definition struct {
	kind     kind
	title    string // such as "map $backend"
	settings settings
	id       string
}

type kind string

const (
	kindVariable   kind = "variable"
	kindUpstream   kind = "upstream"
	kindLimitZone  kind = "zone"
	kindCacheZone  kind = "cache zone"
	kindKeyvalZone kind = "keyval_zone"
	kindLogFormat  kind = "log_format"
)

type name struct {
	kind kind
	name string
}

// side formats the settings of one http or stream block.
type side struct {
	block        *config.HTTP
	dirs         []string // see Input
	newFiles     map[string]bool
	declarations map[name]any
	otherSide    map[name]any // its declarations
	upstreams    map[string]*config.Upstream
	definitions  map[name]*definition
	renamedZones map[string]int    // the number of zones with an id that only this side has
	passVars     map[string]bool   // the variables from which the name of an upstream may come
	oldNames     map[string]string // of the named locations of the server that is being compared
	variables    map[any]string    // the results of variablesIn
	serverTitles map[string]bool

	variableIDs       map[string]string // of the variables that count as renamed
	readByDefinitions map[string]bool   // see isLocalToServer
	captureNames      func() map[string]bool
}

func newSide(block, other *config.HTTP, dirs []string, newFiles map[string]bool) *side {
	s := &side{
		block:        block,
		dirs:         dirs,
		newFiles:     newFiles,
		declarations: declarationsOf(block),
		otherSide:    declarationsOf(other),
		upstreams:    map[string]*config.Upstream{},
		definitions:  map[name]*definition{},
		renamedZones: map[string]int{},
		passVars:     map[string]bool{},
		variables:    map[any]string{},
		serverTitles: map[string]bool{},
		variableIDs:  map[string]string{},
	}
	for _, u := range block.Upstreams {
		s.upstreams[ascii.ToLower(u.Name)] = u
	}
	for _, server := range block.Servers {
		s.serverTitles[serverTitle(server)] = true
		for _, l := range appendBlocks(nil, defaultLocation(server), server.Locations, server.Rewrite) {
			if l.Proxy != nil && l.Proxy.Vars {
				_, host, _ := splitAddress(l.Proxy.URL.Value)
				s.addPassVars(host)
			}
		}
	}
	return s
}

// appendBlocks appends l and the blocks in it.
func appendBlocks(list []*config.Location, l *config.Location, nested []*config.Location, steps []config.RewriteInstruction) []*config.Location {
	list = append(list, l)
	inner := slices.Clone(nested)
	for _, step := range steps {
		if branch, ok := step.(*config.If); ok {
			inner = append(inner, branch.Body)
		}
	}
	if l.LimitExcept != nil {
		inner = append(inner, l.LimitExcept.Body)
	}
	for _, block := range inner {
		list = appendBlocks(list, block, block.Locations, block.Rewrite)
	}
	return list
}

func (s *side) addPassVars(text string) {
	for _, reference := range config.VariableReference.FindAllString(text, -1) {
		variable := config.VariableName(reference)
		if s.passVars[variable] {
			continue
		}
		s.passVars[variable] = true
		if m, ok := s.declarations[name{kindVariable, variable}].(*config.Map); ok {
			s.addPassVars(m.Default.Value)
			for _, entry := range m.Entries {
				s.addPassVars(entry.Value.Value)
			}
		}
	}
}

// geoIPVariable is a variable of a GeoIP database.
type geoIPVariable struct {
	Database config.GeoIP
	Variable config.GeoIPVar
}

func declarationsOf(h *config.HTTP) map[name]any {
	all := map[name]any{}
	variable := func(n string, declaration any) { all[name{kindVariable, ascii.ToLower(n)}] = declaration }
	for _, m := range h.Maps {
		variable(m.Name, m)
	}
	for _, g := range h.Geos {
		variable(g.Name, g)
	}
	for _, split := range h.SplitClients {
		variable(split.Name, split)
	}
	for _, sticky := range h.StickyUpstreams {
		variable(sticky.Name, sticky)
	}
	for _, k := range h.Keyvals {
		variable(k.Name, k)
	}
	for _, claim := range h.JWTVariables {
		variable(claim.Name, &claim)
	}
	for _, db := range h.Databases {
		for _, v := range db.Vars {
			declaration := &geoIPVariable{Database: *db, Variable: v}
			declaration.Database.Vars = nil
			variable(v.Name, declaration)
		}
	}
	for _, u := range h.Upstreams {
		all[name{kindUpstream, ascii.ToLower(u.Name)}] = u
	}
	for _, z := range h.LimitZones {
		all[name{kindLimitZone, z.Name}] = z
	}
	for _, p := range h.CachePaths {
		all[name{kindCacheZone, p.Zone}] = p
	}
	for _, z := range h.KeyvalZones {
		all[name{kindKeyvalZone, z.Name}] = z
	}
	for _, f := range h.LogFormats {
		all[name{kindLogFormat, f.Name}] = f
	}
	return all
}

// define returns nil if the block does not declare the name.
func (s *side) define(n name) *definition {
	declaration := s.declarations[n]
	if d := s.definitions[n]; d != nil || declaration == nil {
		return d
	}
	d := &definition{kind: n.kind, title: string(n.kind) + " " + n.name, settings: settings{}}
	s.definitions[n] = d // before its settings, which may refer to it
	switch declaration := declaration.(type) {
	case *config.Map:
		d.title = "map $" + n.name
		s.addMap(d.settings, declaration)
	case *config.Geo:
		d.title = "geo $" + n.name
		s.addGeo(d.settings, declaration)
	case *config.SplitClients:
		d.title = "split_clients $" + n.name
		d.settings.add("source", "source", s.text(declaration.Source))
		for _, part := range declaration.Parts {
			share := literal(fmt.Sprintf("%g%%", float64(part.Percent)/100))
			d.settings.add("parts", "parts", join(" ", share, flag("(the rest)", part.Percent == 0), s.result(n.name, part.Value.Value)))
		}
	case *config.Upstream:
		s.addUpstream(d.settings, declaration)
	default:
		s.addStruct(d.settings, declaration)
	}
	d.id = hashSettings(d.settings)
	if n.kind == kindLimitZone || n.kind == kindCacheZone || n.kind == kindKeyvalZone {
		d.id += s.zoneIdentity(n, d.id)
	}
	return d
}

// zoneIdentity tells apart zones with equal settings, since each has its own counters or entries.
func (s *side) zoneIdentity(n name, id string) string {
	if s.otherSide[n] != nil {
		return " " + n.name
	}
	s.renamedZones[id]++
	return fmt.Sprint("#", s.renamedZones[id])
}

func hashSettings(list settings) string {
	h := sha256.New()
	for _, key := range sortedKeys(list, nil) {
		for _, v := range list[key].values {
			fmt.Fprintf(h, "%q %q\n", key, v.id)
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:16])
}

// addStruct takes a pointer to a struct.
func (s *side) addStruct(out settings, pointer any) {
	v := reflect.ValueOf(pointer).Elem()
	for _, f := range fieldsOf(v.Type()) {
		member := v.FieldByIndex(f.index)
		if member.IsZero() && implicitDefaults[f.key] == "" {
			continue
		}
		for key, setting := range s.settingsOf(f, member, "") {
			out[f.group+" "+f.key+" "+key] = setting
		}
	}
}

func (s *side) addMap(out settings, m *config.Map) {
	head := *m
	head.Entries = nil
	head.Default = config.Text{}
	s.addStruct(out, &head)
	out.add("default", "default", s.result(m.Name, m.Default.Value))
	for _, e := range m.Entries {
		result := s.result(m.Name, e.Value.Value)
		switch {
		case e.Regex != nil:
			out.add("patterns", "patterns", join(" ", literal(formatRegex(*e.Regex)), result))
		case m.Numeric:
			out.add("ranges", "ranges", join(" ", literal(fmt.Sprint(e.Low, "-", e.High)), result))
		default:
			out.add("="+e.Key, quote(e.Key), result)
		}
	}
}

func (s *side) addGeo(out settings, g *config.Geo) {
	head := *g
	head.Entries = nil
	head.Default = ""
	s.addStruct(out, &head)
	out.add("default", "default", s.result(g.Name, g.Default))
	for _, e := range g.Entries {
		if g.Ranges {
			out.add("ranges", "ranges", join(" ", literal(e.Low.String()+"-"+e.High.String()), s.result(g.Name, e.Value)))
		} else {
			out.add(e.Prefix.String(), e.Prefix.String(), s.result(g.Name, e.Value))
		}
	}
}

func (s *side) addUpstream(out settings, u *config.Upstream) {
	s.addStruct(out, u)
	var order []value
	for _, server := range u.Servers {
		address := server.Address
		if server.Unix == "" && !server.PortSet && server.Port != 0 {
			address = fmt.Sprint(address, ":", server.Port)
		}
		order = append(order, literal(address))
		params := config.UpstreamServer{
			ServerParams: server.ServerParams, Resolve: server.Resolve, Service: server.Service,
			Discovery: server.Discovery, Locality: server.Locality, Priorities: server.Priorities,
		}
		out.add("server "+address, "server "+address, s.formatStruct(reflect.ValueOf(params)))
	}
	if u.Method.Kind == config.Hash || u.Method.Kind == config.IPHash {
		out.add("order", "order of the servers", join(" ", order...))
	}
	for i, server := range u.CheckServers {
		checks := settings{}
		if server.Stream != nil {
			s.addStruct(checks, server.Stream)
		}
		for _, l := range append(slices.Clone(server.Locations), defaultLocation(server)) {
			s.addStruct(checks, &struct{ HealthChecks []config.HealthCheck }{l.HealthChecks})
			s.addStruct(checks, &struct{ TLS config.ProxyTLS }{l.UpstreamSettings().TLS})
			maps.Copy(checks, s.requestHeaders(l))
			for key, setting := range checks {
				out[fmt.Sprint("check", i, l.Pattern, key)] = setting
			}
		}
	}
}

func (s *side) upstream(n string) *definition { return s.define(name{kindUpstream, ascii.ToLower(n)}) }

// unnamedUpstreams returns the upstreams that no setting has referred to so far.
func (s *side) unnamedUpstreams() map[string]*definition {
	list := map[string]*definition{}
	for n := range s.upstreams {
		if s.definitions[name{kindUpstream, n}] == nil {
			list[n] = nil
		}
	}
	for _, server := range s.block.Servers {
		for _, l := range appendBlocks(nil, defaultLocation(server), server.Locations, server.Rewrite) {
			if l.Proxy != nil {
				delete(list, ascii.ToLower(l.Proxy.Host))
			}
		}
	}
	for _, n := range sortedKeys(list, nil) {
		list[n] = s.upstream(n)
	}
	return list
}

// reference returns a name with its definition, if it has one.
func (s *side) reference(k kind, n string) value {
	d := s.define(name{k, n})
	if k == kindUpstream {
		d = s.upstream(n)
	}
	if d == nil {
		return literal(n)
	}
	return value{text: n, id: "<" + d.id + ">", refs: []*definition{d}}
}

// cacheZone returns the argument of proxy_cache. With variables, it may select any zone.
func (s *side) cacheZone(t config.Text) value {
	if !strings.Contains(t.Value, "$") {
		return s.reference(kindCacheZone, t.Value)
	}
	v := s.text(t)
	for _, p := range s.block.CachePaths {
		zone := s.reference(kindCacheZone, p.Zone)
		v.id += p.Zone + zone.id
		v.refs = append(v.refs, zone.refs...)
	}
	return v
}

func (s *side) text(t config.Text) value {
	if t.IsZero() {
		return value{}
	}
	return s.word(t.Value)
}

// plainString formats an argument that takes no variables.
func (s *side) plainString(text string) value {
	if strings.Contains(text, "$") {
		return literal(quote(text))
	}
	return s.text(config.Text{Value: text})
}

// word formats an argument, which may be a path or a named location, and may have variables.
func (s *side) word(text string) value {
	if old, isRenamed := s.oldNames[text]; isRenamed {
		return value{text: text, id: old}
	}
	isNewFile := s.newFiles[text]
	text = s.relativePath(text)
	v := literal(quote(text))
	if strings.Contains(text, "$") {
		v.id = config.VariableReference.ReplaceAllStringFunc(v.text, func(reference string) string {
			d := s.define(name{kindVariable, config.VariableName(reference)})
			if d == nil {
				return cmp.Or(s.variableIDs[config.VariableName(reference)], "${"+config.VariableName(reference)+"}")
			}
			v.refs = append(v.refs, d)
			return "<" + d.id + ">"
		})
	}
	return join(" ", v, flag("(new contents)", isNewFile))
}

// relativePath replaces the directory of the configuration with "./".
func (s *side) relativePath(text string) string {
	for _, dir := range s.dirs {
		if rest, ok := strings.CutPrefix(text, dir); ok && dir != "/" {
			return "./" + rest
		}
	}
	return text
}

// result formats a value that is assigned to a variable.
func (s *side) result(variable, text string) value {
	if s.passVars[ascii.ToLower(variable)] {
		return s.address(text)
	}
	return s.word(text)
}

// address formats a URL or a host, which may name an upstream.
func (s *side) address(text string) value {
	scheme, host, rest := splitAddress(text)
	if s.upstream(host) == nil {
		return s.word(text)
	}
	return join("", literal(scheme), s.reference(kindUpstream, host), s.optionalWord(rest))
}

func (s *side) optionalWord(text string) value { return s.text(config.Text{Value: text}) }

var addressParts = regexp.MustCompile(`(?s)^(\w+://)?(\$[^/]*|[^/$]*)(.*)$`)

func splitAddress(text string) (scheme, host, rest string) {
	m := addressParts.FindStringSubmatch(text)
	return m[1], m[2], m[3]
}

// variablesIn returns the texts with variables in a struct of the model, and in the definitions that they refer to.
func (s *side) variablesIn(pointer any) string {
	text, known := s.variables[pointer]
	if known {
		return text
	}
	var values []value
	v := reflect.ValueOf(pointer).Elem()
	for _, f := range fieldsOf(v.Type()) {
		member := v.FieldByIndex(f.index)
		mayHaveVariables := member.Kind() == reflect.Struct || member.Kind() == reflect.Slice || member.Kind() == reflect.Pointer
		if mayHaveVariables && !member.IsZero() {
			values = append(values, s.formatMember(f, member))
		}
	}
	s.variables[pointer] = s.expand(join(" ", values...))
	return s.variables[pointer]
}

// expand returns the variables in v and in the definitions that it refers to, in lower case and without braces.
func (s *side) expand(v value) string {
	var out strings.Builder
	for _, reference := range config.VariableReference.FindAllString(v.text, -1) {
		out.WriteString("$" + config.VariableName(reference) + " ")
	}
	for _, d := range v.refs {
		if _, known := s.variables[d]; !known {
			s.variables[d] = "" // definitions may refer to each other
			var values []value
			for _, setting := range d.settings {
				values = append(values, setting.values...)
			}
			s.variables[d] = strings.Join(sortedKeys(wordSet(s.expand(join(" ", values...))), nil), " ") + " "
		}
		out.WriteString(s.variables[d])
	}
	return out.String()
}
