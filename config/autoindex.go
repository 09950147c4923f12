package config

// Listing selects the response for a directory without an index file: a directory listing (`autoindex`) or a random
// file (`random_index`).
type Listing struct {
	AutoIndex    bool
	Format       AutoIndexFormat
	RoundedSizes bool // autoindex_exact_size off
	LocalTimes   bool
	RandomIndex  bool
}

// AutoIndexFormat is the value of autoindex_format.
type AutoIndexFormat uint8

// Values of autoindex_format.
const (
	AutoIndexHTML AutoIndexFormat = iota
	AutoIndexXML
	AutoIndexJSON
	AutoIndexJSONP
)

func autoindexDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("autoindex", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.AutoIndex })),
		{
			name:            "autoindex_format",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			apply: enumSetter(func(s *blockScope) *AutoIndexFormat { return &s.settings.Listing.Format },
				keywordValue[AutoIndexFormat]{"html", AutoIndexHTML}, keywordValue[AutoIndexFormat]{"xml", AutoIndexXML},
				keywordValue[AutoIndexFormat]{"json", AutoIndexJSON}, keywordValue[AutoIndexFormat]{"jsonp", AutoIndexJSONP}),
		},
		httpDirectiveSpec("autoindex_exact_size", argsFlag, invertedFlagSetter(func(s *blockScope) *bool { return &s.settings.RoundedSizes })),
		httpDirectiveSpec("autoindex_localtime", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.LocalTimes })),
		{
			name:            "random_index",
			allowedContexts: InLocation,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.settings.RandomIndex }),
		},
	}
}
