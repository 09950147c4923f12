package configdiff

import (
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

const exampleQuery = "a=1"

// compareMappings returns how two locations map a request of a class to different URIs or files, or nil if they do not or it is unknown.
func (s *serverComparison) compareMappings(r *routes, class pathClass, a, b *node) *Mapping {
	if s.isStream || (a.Proxy == nil) != (b.Proxy == nil) {
		return nil
	}
	examples := []string{class.example}
	isPrefix := class.example == b.Pattern && path.Ext(class.example) == ""
	if isPrefix || strings.HasSuffix(class.example, "/") { // a path below the prefix shows more
		examples = slices.Insert(examples, 0, strings.TrimSuffix(class.example, "/")+"/x")
	}
	for _, example := range examples {
		if r.routeBefore(example) != class.before || r.routeAfter(example) != class.after {
			continue
		}
		before := s.newTrace(example)
		after := s.newTrace(example)
		oldKind, oldResult := before.run(s.serverPair.before, a)
		newKind, newResult := after.run(s.serverPair.after, b)
		if oldResult == "" || newResult == "" || oldKind != newKind || oldResult == newResult {
			continue
		}
		m := &Mapping{Kind: newKind, Request: example, Before: oldResult, After: newResult, sources: append(before.sources, after.sources...)}
		if m.Kind == BackendURI {
			m.Request += "?" + exampleQuery
		} else {
			m.Before = s.before.relativePath(m.Before)
			m.After = s.after.relativePath(m.After)
		}
		if m.Before != m.After {
			return m
		}
	}
	return nil
}

// trace follows one request through a server and a location, as far as the configuration alone determines its way.
type trace struct {
	regexes     map[config.Regex]*variable.Regex
	values      map[string]string // of the variables that are known
	sources     []string          // the texts that were evaluated
	isRewritten bool
}

func (s *serverComparison) newTrace(path string) *trace {
	t := &trace{regexes: s.regexes, values: map[string]string{"request_uri": path + "?" + exampleQuery}}
	t.setURI(path, exampleQuery)
	if origin, err := url.Parse(s.serverPair.origin); err == nil && origin.Host != "" {
		t.values["scheme"] = origin.Scheme
		t.values["host"] = origin.Hostname()
	}
	return t
}

func (t *trace) setURI(path, args string) {
	t.values["uri"] = path
	t.values["document_uri"] = path
	t.values["args"] = args
	t.values["query_string"] = args
	t.values["is_args"] = flag("?", args != "").text
}

// run returns the URI that the backend gets, or the file that is served. The result is empty if it is unknown.
func (t *trace) run(server *config.Server, n *node) (kind MappingKind, result string) {
	path := t.values["uri"]
	if string(route.AppendEscapedPath(nil, []byte(path))) != path || !t.runSteps(server.Rewrite, true) || t.isRewritten {
		return "", ""
	}
	for _, p := range n.patterns {
		if strings.Contains(p.Pattern, "(") {
			t.match(p, path)
		}
	}
	if !t.runSteps(n.Rewrite, false) || (deniesAll(n.Settings) && !n.Internal) {
		return "", ""
	}
	for _, set := range n.AuthRequestSet {
		delete(t.values, ascii.ToLower(set.Name))
	}
	t.setFileVariables(n.Location)
	if n.TryFiles != nil {
		if first, _ := t.eval(n.TryFiles.Files[0].Value); first != t.values["uri"] || (n.Root.Alias && n.Root.Prefix == "") {
			return "", ""
		}
	}
	switch {
	case n.Proxy == nil && !hasBuiltinHandler(n.Location):
		return File, t.values["request_filename"]
	case n.Proxy != nil && n.Proxy.Kind == config.KindHTTP:
		return BackendURI, t.backendURI(n.Proxy)
	case n.Proxy != nil && n.Proxy.Kind == config.KindFastCGI:
		return File, t.scriptFile(n.Location)
	}
	return "", ""
}

func hasBuiltinHandler(l *config.Location) bool {
	return !isZero(l.StubStatus) || !isZero(l.Ready) || !isZero(l.Live) || !isZero(l.EmptyGIF) || !isZero(l.API) || !isZero(l.Metrics) ||
		!isZero(l.Dashboard) || !isZero(l.CachePurge)
}

func isZero[T comparable](v T) bool { return v == *new(T) }

// eval returns "" and false if text has an unknown variable.
func (t *trace) eval(text string) (result string, isKnown bool) {
	t.sources = append(t.sources, text)
	isKnown = true
	result = config.VariableReference.ReplaceAllStringFunc(text, func(reference string) string {
		value, ok := t.values[config.VariableName(reference)]
		isKnown = isKnown && ok
		return value
	})
	return flag(result, isKnown).text, isKnown
}

func (t *trace) assign(name, text string) {
	value, isKnown := t.eval(text)
	t.values[name] = value
	if !isKnown {
		delete(t.values, name)
	}
}

func (t *trace) forgetCaptures() {
	maps.DeleteFunc(t.values, func(name, _ string) bool { return name[0] <= '9' })
}

// match sets the captures of an expression.
func (t *trace) match(conf config.Regex, text string) (matches, isKnown bool) {
	t.forgetCaptures()
	conf.Pos = config.Pos{}
	if t.regexes[conf] == nil {
		re, err := variable.CompileRegex(nil, conf)
		if err != nil {
			return false, false
		}
		t.regexes[conf] = re
	}
	pairs, err := t.regexes[conf].Find([]byte(text))
	if pairs == nil {
		return false, err == nil
	}
	for i := 1; 2*i < len(pairs); i++ {
		t.values[strconv.Itoa(i)] = text[max(pairs[2*i], 0):max(pairs[2*i+1], 0)]
	}
	for name, i := range t.regexes[conf].NamedGroups() {
		t.values[ascii.ToLower(name)] = t.values[strconv.Itoa(i)]
	}
	return true, true
}

// runSteps reports whether the request is known to stay in its location.
func (t *trace) runSteps(steps []config.RewriteInstruction, inServer bool) bool {
	for _, step := range steps {
		switch step := step.(type) {
		case *config.Set:
			name := ascii.ToLower(step.Name)
			if name == "args" || step.Escape || step.Unescape {
				return false
			}
			t.assign(name, step.Value.Value)
		case *config.Rewrite:
			matches, isKnown := t.match(step.Regex, t.values["uri"])
			if matches || !isKnown {
				return isKnown && step.Flag == config.RewriteBreak && t.rewrite(step)
			}
		case *config.If:
			if !t.skipIf(step, inServer) {
				return false
			}
		case *config.Break:
			return true
		default:
			return false
		}
	}
	return true
}

// skipIf reports whether a request that gets past an "if" block goes on alike, whatever the condition.
func (t *trace) skipIf(block *config.If, inServer bool) bool {
	if block.Condition.Test == config.ConditionRegex {
		t.forgetCaptures()
	}
	if finalReturn(block.Body.Rewrite) != nil {
		return true
	}
	for _, step := range block.Body.Rewrite {
		set, ok := step.(*config.Set)
		if !ok || ascii.EqualFold(set.Name, "args") {
			return false
		}
		delete(t.values, ascii.ToLower(set.Name))
	}
	return inServer // in a location, the block replaces the settings
}

func (t *trace) rewrite(r *config.Rewrite) (isKnown bool) {
	pathText, argsText, _ := strings.Cut(r.Replacement.Value, "?")
	t.sources = append(t.sources, r.Replacement.Value)
	path, isPathKnown := t.eval(pathText)
	args, areArgsKnown := t.eval(argsText)
	t.setURI(path, join("&", literal(args), flag(t.values["args"], !r.DropArgs)).text)
	t.isRewritten = true
	return isPathKnown && areArgsKnown && path != "" && string(route.AppendEscapedPath(nil, []byte(path))) == path
}

func (t *trace) setFileVariables(l *config.Location) {
	path := t.values["uri"]
	if l.Root.Alias {
		t.assign("document_root", l.Root.Path.Value)
	} else {
		t.assign("document_root", strings.TrimSuffix(l.Root.Path.Value, "/"))
	}
	root, isKnown := t.values["document_root"]
	switch {
	case !isKnown || (l.Root.Alias && t.isRewritten):
	case !l.Root.Alias:
		t.values["request_filename"] = root + path
	case l.Root.Prefix == "":
		t.values["request_filename"] = root
	case strings.HasPrefix(path, l.Root.Prefix):
		t.values["request_filename"] = root + path[len(l.Root.Prefix):]
	}
	if l.Proxy == nil || l.Proxy.Kind != config.KindFastCGI {
		return
	}
	if split := l.FastCGIScript.SplitPathInfo; split != nil {
		parts := &trace{regexes: t.regexes, values: map[string]string{}}
		if matches, _ := parts.match(*split, path); matches {
			path = parts.values["1"]
		}
	}
	if !strings.HasSuffix(path, "/") { // fastcgi_index would follow
		t.values["fastcgi_script_name"] = path
	}
}

func (t *trace) scriptFile(l *config.Location) (file string) {
	for _, param := range l.UpstreamSettings().SetHeaders {
		if param.Name == "SCRIPT_FILENAME" {
			file, _ = t.eval(param.Value.Value)
		}
	}
	return file
}

// backendURI follows the rules of renderURI in package proxy.
func (t *trace) backendURI(p *config.ProxyPass) string {
	path := t.values["uri"]
	target, isKnown := t.eval(p.URL.Value)
	switch {
	case p.Vars:
		_, rest, hasScheme := strings.Cut(target, "://")
		if !isKnown || !hasScheme || strings.HasPrefix(rest, "unix:") {
			return ""
		}
		if i := strings.IndexAny(rest, "/?"); i >= 0 {
			return "/" + strings.TrimPrefix(rest[i:], "/")
		}
	case p.HasURI && !t.isRewritten:
		path = p.URI + strings.TrimPrefix(path, p.Prefix)
	}
	return path + t.values["is_args"] + t.values["args"]
}
