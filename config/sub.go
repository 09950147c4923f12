package config

import (
	"reflect"

	"github.com/weir-lb/weir/config/ascii"
)

// SubSettings say what text of replies is replaced.
type SubSettings struct {
	Filters      []SubFilter
	Once         bool // each but once in a reply
	Types        MediaTypes
	LastModified bool // the reply keeps its date
}

// IsZero tells whether nothing is set.
func (s SubSettings) IsZero() bool { return reflect.DeepEqual(s, defaultSubSettings()) }

// SubFilter is one sub_filter.
type SubFilter struct {
	Pos     Pos
	Pattern Text // in lower case unless it holds variables; case does not matter
	With    Text
}

func defaultSubSettings() SubSettings {
	return SubSettings{Once: true, Types: MediaTypes{"text/html"}}
}

func subRows() []row {
	return []row{
		{name: "sub_filter", in: inHTTPAll, args: args2, many: true, set: setSubFilter},
		{name: "sub_filter_once", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Sub.Once })},
		{name: "sub_filter_types", in: inHTTPAll, args: argsMore1, many: true, set: mediaTypes(func(s *scope) *MediaTypes { return &s.settings.Sub.Types })},
		{name: "sub_filter_last_modified", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Sub.LastModified })},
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
	add(s, d.Name, &s.settings.Sub.Filters, f)
	return nil
}
