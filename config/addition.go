package config

// AdditionSettings holds add_before_body, add_after_body and addition_types, which add content around response bodies.
type AdditionSettings struct {
	Before, After string // URIs of the subrequests whose output is added; empty if unset
	Types         MediaTypes
}

func defaultAdditionSettings() AdditionSettings {
	return AdditionSettings{Types: MediaTypes{"text/html"}}
}

func additionDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("add_before_body", args1, stringSetter(func(s *blockScope) *string { return &s.settings.Addition.Before })),
		httpDirectiveSpec("add_after_body", args1, stringSetter(func(s *blockScope) *string { return &s.settings.Addition.After })),
		repeatableHTTPSpec("addition_types", args1OrMore, mediaTypesSetter(func(s *blockScope) *MediaTypes { return &s.settings.Addition.Types })),
	}
}
