package config

import (
	"reflect"

	"github.com/weir-lb/weir/internal/ascii"
)

// SubSettings holds the sub_filter settings, which replace text in responses.
type SubSettings struct {
	Filters      []SubFilter
	Once         bool // apply each filter only once per response
	Types        MediaTypes
	LastModified bool // preserve the Last-Modified header
}

// IsZero reports whether all settings have their default values.
func (s SubSettings) IsZero() bool { return reflect.DeepEqual(s, defaultSubSettings()) }

// SubFilter is one sub_filter.
type SubFilter struct {
	Pos     Pos
	Pattern Text // matched case-insensitively; lower case unless it contains variables
	With    Text
}

func defaultSubSettings() SubSettings {
	return SubSettings{Once: true, Types: MediaTypes{"text/html"}}
}

func subFilterDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "sub_filter", contexts: inHTTPAll, args: args2, repeatable: true, set: setSubFilter},
		{name: "sub_filter_once", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Sub.Once })},
		{name: "sub_filter_types", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: mediaTypes(func(s *scope) *MediaTypes { return &s.settings.Sub.Types })},
		{name: "sub_filter_last_modified", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Sub.LastModified })},
	}
}

func setSubFilter(s *scope, d *Directive) error {
	if d.Args[0] == "" {
		return d.Pos.Errorf("empty search pattern")
	}
	f := SubFilter{Pos: d.Pos, Pattern: d.text(0), With: d.text(1)}
	if !hasVars(f.Pattern.Value) {
		f.Pattern.Value = ascii.ToLower(f.Pattern.Value)
	}
	appendList(s, d.Name, &s.settings.Sub.Filters, f)
	return nil
}
