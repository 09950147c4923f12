package ingress

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/suggest"
)

// settings is the controller's ConfigMap with the defaults, and what follows from it.
type settings struct {
	*Options
	source   *kube.ConfigMap // may be nil
	values   values
	findings findings
	lookup   *lookup

	parts      []config.Pos // those in use; see keyfault.go
	faults     faults
	loadFaults faults // the faults that only loading has shown

	main          directives
	stream        directives // what its servers inherit
	streamSnippet directives
	blocklists    directives // for the http block
	blockChecks   directives // for each server
	keyFiles      map[string][]byte
	sampler       string // the argument of otel_trace

	headers        headers // for the backends
	forwardedFor   string  // the value of that header
	http           directives
	serverSnippet  directives
	pathSnippet    directives
	authSnippet    directives
	variables      variableSet // that the ConfigMap uses
	defaultBackend *backend    // nil without Options.DefaultBackend
}

// readSettings reads a ConfigMap, which may be nil, without the parts that have failed.
func readSettings(o *Options, source *kube.ConfigMap, l *lookup, failed faults) *settings {
	s := &settings{Options: o, source: source, values: values{}, lookup: l, faults: failed, keyFiles: map[string][]byte{}}
	for name, key := range keysByName() {
		if key.defaultValue != "" {
			s.values[name] = value{name: name, text: key.defaultValue, pos: defaultsPos}
		}
	}
	if source != nil {
		for _, name := range slices.Sorted(maps.Keys(source.Data)) {
			s.readKey(name, source.Data[name])
		}
	}
	s.serverSnippet = s.readSnippet("server-snippet")
	s.pathSnippet = s.readSnippet("location-snippet")
	s.authSnippet = s.readSnippet("global-auth-snippet")
	s.readSharedLoad()
	for _, name := range []string{"worker-processes", "worker-shutdown-timeout"} {
		if v := s.values[name]; v.isSet() {
			s.main.add(v.pos, variableSuffix(name), v.text)
		}
	}
	s.buildHTTP()
	s.buildStream()
	if o.DefaultBackend.Name != "" {
		s.defaultBackend = resolveFirstPort(l, o.DefaultBackend)
	}
	for _, v := range s.values {
		s.variables.addFrom(v.text)
	}
	s.reportDifferences()
	reportProxyHost(s.values, &s.findings)
	return s
}

func (s *settings) readKey(name, text string) {
	key := keysByName()[name]
	if key == nil {
		s.findings.add(name, Ignored, "%s", whyUnknown(name))
		return
	}
	at := keyPos(s.ConfigMap, name)
	fault := s.addPart(at)
	switch missing := s.missingPrerequisite(name); {
	case missing != "":
		s.findings.add(name, Ignored, "it has no effect without %q", missing)
	case fault != "":
		key.reject(fault, &s.findings)
	case text == "" && key.defaultValue == acmeChallengePath: // an empty list
		delete(s.values, name)
		s.findings.add(name, Supported, "")
	default:
		key.read(text, at, s.values, &s.findings)
	}
}

// missingPrerequisite returns the key without which another does nothing, and so is no access rule either, if that key is off.
func (s *settings) missingPrerequisite(name string) (key string) {
	switch {
	case name == "modsecurity-snippet" || name == "enable-owasp-modsecurity-crs":
		key = "enable-modsecurity"
	case strings.HasPrefix(name, "global-auth-") && name != "global-auth-url":
		key = "global-auth-url"
	case name == "allow-backend-server-header":
		key = "server-tokens"
	}
	text := ascii.TrimSpace(s.source.Data[key])
	if flag, _ := boolean(text); text == "" || flag == "false" {
		return key
	}
	return ""
}

// mentions reports whether a key has a word, such as the name of a variable.
func (s *settings) mentions(word string) bool {
	for _, v := range s.values {
		if strings.Contains(v.text, word) {
			return true
		}
	}
	return false
}

func didYouMean(name string, known map[string]*setting) string {
	const maxNameLength = 63
	if len(name) > maxNameLength {
		return ""
	}
	if closest := suggest.Closest(name, slices.Sorted(maps.Keys(known))); closest != "" {
		return fmt.Sprintf("; did you mean %q?", closest)
	}
	return ""
}

// readHeaders returns the entries of the ConfigMap that a key names.
func (s *settings) readHeaders(key string) (list headers) {
	v := s.values[key]
	if !v.isSet() {
		return nil
	}
	ref := refIn(s.ConfigMap.Namespace, v.text)
	source, _ := find(s.lookup, kube.ConfigMaps, ref)
	if source == nil {
		s.findings.add(key, Ignored, "the ConfigMap %s does not exist", ref)
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(source.Data)) {
		if _, err := headerName(name); err != nil {
			s.findings.add(key, Ignored, "the entry %.100q of the ConfigMap %s is not the name of a header", name, ref)
			continue
		}
		at := partOf(v.pos, "header "+name)
		fault := s.addPart(at)
		text, err := template(ascii.TrimSpace(source.Data[name]))
		if err != nil {
			fault = err.Error()
		}
		if fault == "" {
			list.set(at, name, text)
			s.variables.addFrom(text)
			continue
		}
		s.findings.add(key, Ignored, "the entry %q of the ConfigMap %s: %s", name, ref, fault)
		if key == "proxy-set-headers" { // or the backend would get the client's value
			list.set(v.pos, name, "")
		}
	}
	return list
}

// isListed reports whether a path begins with one of the prefixes in a key.
func (s *settings) isListed(key, path string) bool {
	return slices.ContainsFunc(s.values[key].words(), func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// messageOf returns the text of an error without the name of its object.
func messageOf(err error) string {
	e, ok := errors.AsType[*config.Error](err)
	switch {
	case !ok:
		return err.Error()
	case e.Line > 0:
		return fmt.Sprintf("line %d: %s", e.Line, e.Msg)
	}
	return e.Msg
}
