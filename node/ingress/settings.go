package ingress

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/suggest"
)

// settings is the controller's ConfigMap with the defaults, and what follows from it.
type settings struct {
	*Options
	values   values
	findings findings
	lookup   *lookup

	headers        headers // for the backends
	forwardedFor   string  // the value of that header
	http           directives
	serverSnippet  directives
	pathSnippet    directives
	authSnippet    directives
	variables      variableSet // that the ConfigMap uses
	defaultBackend *backend    // nil without Options.DefaultBackend
}

// readSettings reads a ConfigMap, which may be nil. It fails if an access rule cannot be enforced.
func readSettings(o *Options, source *kube.ConfigMap, l *lookup) (*settings, error) {
	s := &settings{Options: o, values: values{}, lookup: l}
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
	s.buildHTTP()
	if o.DefaultBackend.Name != "" {
		s.defaultBackend = resolveFirstPort(l, o.DefaultBackend)
	}
	for _, v := range s.values {
		s.variables.addFrom(v.text)
	}
	var errs []error
	for _, f := range s.findings {
		if f.Outcome == Closed {
			errs = append(errs, fmt.Errorf("%s in ConfigMap %s, key %s", f.Message, o.ConfigMap, f.Subject))
		}
	}
	return s, errors.Join(errs...)
}

func (s *settings) readKey(name, text string) {
	key := keysByName()[name]
	if key == nil {
		s.findings.add(name, Ignored, "unknown or unsupported key%s", didYouMean(name, keysByName()))
		return
	}
	key.read(text, config.Pos{File: "ConfigMap " + s.ConfigMap.String() + ", key " + name}, s.values, &s.findings)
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

// readSnippet parses a snippet of the ConfigMap, whose author is trusted with all directives.
func (s *settings) readSnippet(key string) directives {
	v := s.values[key]
	if !v.isSet() {
		return nil
	}
	list, err := config.ParseSnippet(v.pos.File, v.text)
	if err != nil {
		s.findings.add(key, Closed, "%s", messageOf(err))
	}
	return list
}

// readHeaders returns the entries of the ConfigMap that a key names.
func (s *settings) readHeaders(key string) (list headers) {
	v := s.values[key]
	if !v.isSet() {
		return nil
	}
	ref := refIn(s.ConfigMap.Namespace, v.text)
	source, _ := find(s.lookup, kube.ConfigMaps, ref)
	err := fmt.Errorf("the ConfigMap %s does not exist", ref)
	if source != nil {
		list, err = headersOf(source, template, v.pos)
	}
	if err != nil {
		keysByName()[key].reject(err.Error(), &s.findings)
	}
	for _, h := range list {
		s.variables.addFrom(h.value)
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
