package config

// Listing selects the response for a directory without an index file: a directory listing (`autoindex`) or a random
// file (`random_index`).
type Listing struct {
	AutoIndex    bool
	Format       ListFormat
	RoundedSizes bool // autoindex_exact_size off
	LocalTimes   bool
	RandomIndex  bool
}

// ListFormat is the value of autoindex_format.
type ListFormat uint8

// Values of autoindex_format.
const (
	ListHTML ListFormat = iota
	ListXML
	ListJSON
	ListJSONP
)

func autoindexDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "autoindex", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.AutoIndex })},
		{name: "autoindex_format", contexts: inHTTPAll, args: args1, set: enum(func(s *scope) *ListFormat { return &s.settings.Listing.Format },
			keyword[ListFormat]{"html", ListHTML}, keyword[ListFormat]{"xml", ListXML}, keyword[ListFormat]{"json", ListJSON}, keyword[ListFormat]{"jsonp", ListJSONP})},
		{name: "autoindex_exact_size", contexts: inHTTPAll, args: argsFlag, set: enum(func(s *scope) *bool { return &s.settings.RoundedSizes },
			keyword[bool]{"on", false}, keyword[bool]{"off", true})},
		{name: "autoindex_localtime", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.LocalTimes })},
		{name: "random_index", contexts: InLocation, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.RandomIndex })},
	}
}
