package config

import (
	"github.com/weir-lb/weir/internal/ascii"
)

// SubFilterSettings holds the sub_filter settings, which replace text in responses.
type SubFilterSettings struct {
	Filters      []SubFilter
	Once         bool // sub_filter_once: replace only the first match of each search string
	Types        MediaTypes
	LastModified bool // preserve the Last-Modified header
}

// SubFilter is one sub_filter.
type SubFilter struct {
	Pos     Pos
	Pattern Text // search string, matched case-insensitively; lower case unless it contains variables
	With    Text
}

func defaultSubFilterSettings() SubFilterSettings {
	return SubFilterSettings{Once: true, Types: MediaTypes{"text/html"}}
}

func subFilterDirectives() []directiveSpec {
	return []directiveSpec{
		repeatableHTTPSpec("sub_filter", args2, setSubFilter),
		httpDirectiveSpec("sub_filter_once", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.Sub.Once })),
		repeatableHTTPSpec("sub_filter_types", args1OrMore, mediaTypesSetter(func(s *blockScope) *MediaTypes { return &s.settings.Sub.Types })),
		httpDirectiveSpec("sub_filter_last_modified", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.Sub.LastModified })),
	}
}

func setSubFilter(s *blockScope, d *Directive) error {
	if d.Args[0] == "" {
		return d.Pos.Errorf("empty search pattern")
	}
	f := SubFilter{Pos: d.Pos, Pattern: d.argText(0), With: d.argText(1)}
	if !hasVars(f.Pattern.Value) {
		f.Pattern.Value = ascii.ToLower(f.Pattern.Value)
	}
	appendOverridingInherited(s, d.Name, &s.settings.Sub.Filters, f)
	return nil
}
