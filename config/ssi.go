package config

import "reflect"

// SSISettings holds the server side includes settings.
type SSISettings struct {
	On           bool
	Types        MediaTypes
	SilentErrors bool
	LastModified bool  // preserve the Last-Modified header
	ValueLength  int64 // maximum length of a command's parameter values
}

// IsZero reports whether all settings have their default values.
func (s SSISettings) IsZero() bool { return reflect.DeepEqual(s, defaultSSISettings()) }

func defaultSSISettings() SSISettings {
	return SSISettings{Types: MediaTypes{"text/html"}, ValueLength: 255}
}

func ssiDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "ssi", contexts: inHTTPAllIf, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.SSI.On }),
			reason: "the parts of a page are made one after the other, each as if with wait=\"yes\""},
		{name: "ssi_types", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: mediaTypes(func(s *scope) *MediaTypes { return &s.settings.SSI.Types })},
		{name: "ssi_silent_errors", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.SSI.SilentErrors })},
		{name: "ssi_last_modified", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.SSI.LastModified })},
		{name: "ssi_value_length", contexts: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &s.settings.SSI.ValueLength })},
		{name: "ssi_min_file_chunk", contexts: inHTTPAll, args: args1, set: validateSize, state: Ignored, reason: "text between commands is always sent from memory"},
	}
}
