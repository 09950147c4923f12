package config

// DirectiveSupport describes weir's support for an nginx directive in the listed contexts.
type DirectiveSupport struct {
	Name  string
	In    []string // "http", "server", "if in location", ...
	State State
}

// Directives returns all known directives, in no particular order. A name with different meanings in different blocks
// appears once for each.
func Directives() []DirectiveSupport {
	var all []DirectiveSupport
	names := contextNames()
	for _, specs := range indexSpecs() {
		for _, r := range specs {
			s := DirectiveSupport{Name: r.name, State: r.state}
			for i, name := range names {
				if r.contexts&(1<<i) != 0 {
					s.In = append(s.In, name)
				}
			}
			all = append(all, s)
		}
	}
	return all
}
