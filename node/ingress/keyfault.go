package ingress

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
)

// A part of the controller's ConfigMap is a key, a directive of a snippet, a header, or a variable of a log format. Each has a position
// of its own. If a part fails to compile or to load, the ConfigMap is read again without it. If that part is an access rule, the
// ConfigMap is rejected, and the previous one stays in effect.

// faults holds the reasons why parts have failed.
type faults map[config.Pos]string

func (f faults) with(part config.Pos, reason string) faults {
	all := faults{part: reason}
	maps.Copy(all, f)
	return all
}

const configMapOriginPrefix = "ConfigMap "

func keyPos(configMap kube.Ref, key string) config.Pos {
	return config.Pos{File: configMapOriginPrefix + configMap.String() + ", key " + key}
}

// partOf returns the position of something within the key or the line at a position.
func partOf(at config.Pos, name string) config.Pos {
	at.File += ", " + name
	return at
}

// addPart records that a part exists, and returns why it has failed before, or "".
func (s *settings) addPart(at config.Pos) (fault string) {
	if s.faults[at] == "" {
		s.parts = append(s.parts, at)
	}
	return s.faults[at]
}

var unknownVariableMessage = regexp.MustCompile(`unknown "(\w+)" variable`)

// blame returns the first part that an error names. The reason is empty if there is none.
func (s *settings) blame(err error) (part config.Pos, reason string) {
	for _, e := range configErrors(err) {
		part = config.Pos{File: e.File, Line: e.Line}
		if match := unknownVariableMessage.FindStringSubmatch(e.Msg); match != nil {
			if at := logVariablePos(part, match[1]); slices.Contains(s.parts, at) {
				part = at
			}
		}
		if slices.Contains(s.parts, part) {
			return part, reasonOf(e)
		}
	}
	return config.Pos{}, ""
}

// reasonOf returns the first message of an error, without its position.
func reasonOf(err error) string {
	if list := configErrors(err); len(list) > 0 {
		return strings.Replace(list[0].Msg, "in a shared configuration", "in the Ingress controller", 1)
	}
	return err.Error()
}

// compileSettings reads a ConfigMap, which may be nil, without loadFaults and without the parts that do not compile.
func (t *Translator) compileSettings(source *kube.ConfigMap, objects *kube.Objects, loadFaults faults) *settings {
	l := newLookup(objects, t.isPartial)
	defer func() { l.objects = nil }() // the cache must not keep old sets
	s := readSettings(&t.options, source, l, loadFaults)
	for err := t.probe(s); err != nil; err = t.probe(s) {
		part, reason := s.blame(err)
		if reason == "" {
			part, reason = t.searchFault(s, err)
		}
		if reason == "" {
			s = readSettings(&t.options, nil, l, nil)
			s.source = source
			s.findings.add("data", Closed, "%s", reasonOf(err))
			break
		}
		s = readSettings(&t.options, source, l, s.faults.with(part, reason))
	}
	s.loadFaults = loadFaults
	return s
}

// searchFault finds the cause of an error that is reported where a part takes effect, by leaving out one part at a time.
func (t *Translator) searchFault(s *settings, err error) (part config.Pos, reason string) {
	for _, candidate := range slices.Backward(s.parts) { // the directives of a snippet before its key
		remaining := t.probe(readSettings(&t.options, s.source, s.lookup, s.faults.with(candidate, reasonOf(err))))
		if remaining == nil {
			return candidate, reasonOf(err)
		}
		if candidate.Line == 0 && reasonOf(remaining) != reasonOf(err) { // there may be several causes
			part = candidate
			reason = reasonOf(err)
		}
	}
	return part, reason
}

// probe compiles settings with an Ingress without annotations and with a port of each protocol, so that all keys take effect.
func (t *Translator) probe(s *settings) error {
	object := &kube.Ingress{}
	object.Metadata.Ref = kube.Ref{Namespace: "any", Name: "any"}
	object.Spec.DefaultBackend = &kube.Backend{}
	object.Spec.DefaultBackend.Service.Name = "any"
	object.Spec.DefaultBackend.Service.Port.Number = 80
	l := newLookup(kube.NewObjects(), true)
	for _, ref := range []kube.Ref{s.TCPServices, s.UDPServices} {
		l.objects.ConfigMaps[ref] = &kube.ConfigMap{Metadata: ref, Data: map[string]string{"1": "any/any:1"}}
	}
	generated, _ := newMerger(s, l, []*ingress{parseIngress(object, s, l, nil)}).build(map[string]string{})
	return t.compiler.check(generated)
}

// refreshed returns s, or reads its ConfigMap again if an object that it names has changed.
func (t *Translator) refreshed(s *settings, l *lookup) *settings {
	if !s.lookup.isCurrent(l.objects) {
		s = t.compileSettings(s.source, l.objects, s.loadFaults)
	}
	maps.Copy(l.found, s.lookup.found)
	return s
}

// selectSettings sets t.settings to the newest that are usable, or to nil.
func (t *Translator) selectSettings(l *lookup) {
	var source *kube.ConfigMap
	if t.options.ConfigMap.Name != "" {
		source, _ = find(l, kube.ConfigMaps, t.options.ConfigMap)
	}
	if t.newest == nil || t.newest.source != source {
		t.newest = t.compileSettings(source, l.objects, nil)
	}
	t.newest = t.refreshed(t.newest, l)
	t.settings = t.newest
	if t.isChecking || t.newest.err() == nil {
		return
	}
	if t.loaded != nil {
		if s := t.refreshed(t.loaded, l); s.err() == nil {
			t.loaded = s
		}
	}
	t.settings = t.loaded
}

// loadRetryInterval is how long a part stays out after it has failed to load. The cause may pass, as a failure of DNS does, but each
// attempt parses all Ingresses again.
const loadRetryInterval = 2 * time.Minute

// refuseKey leaves out the part of the ConfigMap that an error of loading names, and reports whether another attempt would differ.
func (t *Translator) refuseKey(err error, objects *kube.Objects) bool {
	s := t.settings
	part, reason := s.blame(err)
	isOfIngress := func(e *config.Error) bool { return strings.HasPrefix(e.File, ingressOriginPrefix) }
	if reason == "" || slices.ContainsFunc(configErrors(err), isOfIngress) {
		return false
	}
	reduced := t.compileSettings(s.source, objects, s.loadFaults.with(part, reason))
	isUsable := reduced.err() == nil || t.isChecking
	hasEarlier := t.loaded != nil && t.loaded.source != s.source
	switch {
	case !isUsable && !hasEarlier:
		return false
	case s == t.newest:
		t.newest = reduced
		t.retryAt = time.Now().Add(loadRetryInterval)
	default:
		t.loaded = reduced
	}
	return true
}

// err returns the access rules that cannot be enforced.
func (s *settings) err() error {
	var errs []error
	for _, f := range s.findings {
		if f.Outcome == Closed {
			errs = append(errs, keyPos(s.ConfigMap, f.Subject).Errorf("%s", f.Message))
		}
	}
	return errors.Join(errs...)
}
