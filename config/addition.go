package config

import "reflect"

// AdditionSettings names the content to add before and after response bodies.
type AdditionSettings struct {
	Before, After string // URIs; empty if unset
	Types         MediaTypes
}

// IsZero reports whether all settings have their default values.
func (a AdditionSettings) IsZero() bool { return reflect.DeepEqual(a, defaultAdditionSettings()) }

func defaultAdditionSettings() AdditionSettings {
	return AdditionSettings{Types: MediaTypes{"text/html"}}
}

func additionDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "add_before_body", contexts: inHTTPAll, args: args1, set: str(func(s *scope) *string { return &s.settings.Addition.Before })},
		{name: "add_after_body", contexts: inHTTPAll, args: args1, set: str(func(s *scope) *string { return &s.settings.Addition.After })},
		{name: "addition_types", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: mediaTypes(func(s *scope) *MediaTypes { return &s.settings.Addition.Types })},
	}
}
