package ingress

import (
	"cmp"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// value is an annotation or a key of the ConfigMap whose syntax is valid. It is zero if there is none.
type value struct {
	name string
	text string
	pos  config.Pos
}

func (v value) isSet() bool   { return v.text != "" }
func (v value) isTrue() bool  { return v.text == "true" }
func (v value) isFalse() bool { return v.text == "false" }

func (v value) words() []string { return ascii.Fields(v.text) }

// number returns 0 if v is not set.
func (v value) number() int {
	n, _ := strconv.Atoi(v.text)
	return n
}

// onOff returns a flag as nginx writes it.
func (v value) onOff() string {
	if v.isTrue() {
		return "on"
	}
	return "off"
}

// values holds values by name.
type values map[string]value

// first returns the first of the names that is set.
func (m values) first(names ...string) (v value) {
	for _, name := range names {
		v = cmp.Or(v, m[name])
	}
	return v
}

// defaultsPos is the position of what no object has set.
var defaultsPos = config.Pos{File: "the controller's defaults"}

// setting describes an annotation or a key of the ConfigMap.
type setting struct {
	name    string
	syntax  syntax
	summary string // for the reference; if the setting is not supported, the reason

	defaultValue string
	isInherited  bool // the annotation's default is the key of the same name
	// isAccessRule means that ignoring the setting could expose something, so an error in it closes the Ingress.
	isAccessRule bool
	difference   string // from ingress-nginx

	directive string // takes the words of the value; see tuning.go
	isForGRPC bool   // the directive has a counterpart for gRPC
}

func (s *setting) isSupported() bool { return s.syntax != nil }

// read checks a value, and records its outcome. isUsable is false if an access rule cannot be enforced.
func (s *setting) read(text string, at config.Pos, into values, list *findings) (isUsable bool) {
	text = ascii.TrimSpace(text)
	isOff, _ := boolean(text)
	switch {
	case !s.isSupported() && s.isAccessRule && text != "" && isOff != "false":
		list.add(s.name, Closed, "%s", s.summary)
		return false
	case !s.isSupported():
		list.add(s.name, Ignored, "%s", s.summary)
		return true
	case text == "":
		list.add(s.name, Ignored, "the value is empty")
		return true
	}
	checked, err := s.syntax(text)
	switch {
	case err != nil:
		return s.reject("invalid value: "+err.Error(), list)
	case s.difference != "":
		list.add(s.name, Different, "%s", s.difference)
	default:
		list.add(s.name, Supported, "")
	}
	into[s.name] = value{name: s.name, text: checked, pos: at}
	return true
}

// reject records why the setting cannot be applied. isUsable is false if it is an access rule.
func (s *setting) reject(reason string, list *findings) (isUsable bool) {
	if s.isAccessRule {
		list.add(s.name, Closed, "%s", reason)
		return false
	}
	list.add(s.name, Ignored, "%s", reason)
	return true
}

func indexSettings(list []setting) map[string]*setting {
	index := make(map[string]*setting, len(list))
	for i := range list {
		index[list[i].name] = &list[i]
	}
	return index
}
