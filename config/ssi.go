package config

// SSISettings holds the server side includes settings.
type SSISettings struct {
	On           bool
	Types        MediaTypes
	SilentErrors bool
	LastModified bool  // preserve the Last-Modified header
	ValueLength  int64 // ssi_value_length: maximum length of a parameter value in an SSI command
}

func defaultSSISettings() SSISettings {
	return SSISettings{Types: MediaTypes{"text/html"}, ValueLength: 255}
}

func ssiDirectives() []directiveSpec {
	return []directiveSpec{
		{
			name:            "ssi",
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.settings.SSI.On }),
			supportNote:     "includes are processed sequentially, as if each had wait=\"yes\"",
		},
		repeatableHTTPSpec("ssi_types", args1OrMore, mediaTypesSetter(func(s *blockScope) *MediaTypes { return &s.settings.SSI.Types })),
		httpDirectiveSpec("ssi_silent_errors", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.SSI.SilentErrors })),
		httpDirectiveSpec("ssi_last_modified", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.SSI.LastModified })),
		httpDirectiveSpec("ssi_value_length", args1, sizeSetter(func(s *blockScope) *int64 { return &s.settings.SSI.ValueLength })),
		{
			name:            "ssi_min_file_chunk",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			apply:           validateSize,
			supportLevel:    Ignored,
			supportNote:     "text between SSI commands is always sent from memory",
		},
	}
}
