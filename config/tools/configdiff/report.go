package configdiff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Category says what a change affects.
type Category string

// The categories.
const (
	Access          Category = "access"
	Routing         Category = "routing"
	RequestHeaders  Category = "request_headers"
	ResponseHeaders Category = "response_headers"
	Limits          Category = "limits"
	Caching         Category = "caching"
	Other           Category = "other"
)

var categoryOrder = []Category{Access, Routing, RequestHeaders, ResponseHeaders, Limits, Caching, Other}

// Effect is the direction of a change of access.
type Effect string

// The effects.
const (
	Opens     Effect = "opens"
	MayOpen   Effect = "may_open" // the direction is unknown
	Restricts Effect = "restricts"
)

// Change is a setting that differs.
type Change struct {
	Category Category `json:"category"`
	Effect   Effect   `json:"effect,omitempty"` // only for Access
	Setting  string   `json:"setting"`
	Before   string   `json:"before"` // empty if it is not set; of a list, only the elements that differ
	After    string   `json:"after"`
	UsedBy   string   `json:"used_by,omitempty"` // the location's setting that refers to Setting, if that is part of a map, a zone or the like
	Detail   string   `json:"detail,omitempty"`
}

func (c Change) rank() int {
	if i := slices.Index([]Effect{Opens, MayOpen}, c.Effect); i >= 0 {
		return i
	}
	return 2 + slices.Index(categoryOrder, c.Category)
}

// Location is a block that changes affect, as it is in the new configuration.
type Location struct {
	Server   string   `json:"server,omitempty"` // empty outside of servers
	Location string   `json:"location"`         // such as "location ~ \.php$"; empty for the server itself
	File     string   `json:"file,omitempty"`
	Line     int      `json:"line,omitempty"`
	Example  string   `json:"example,omitempty"` // a URL that the changes affect
	Mapping  *Mapping `json:"mapping,omitempty"`
}

// MappingKind says what a location makes of the URI of a request.
type MappingKind string

// The kinds of mappings.
const (
	BackendURI MappingKind = "backend_uri"
	File       MappingKind = "file"
)

// Mapping is a request for which the backend gets another URI, or another file is served.
type Mapping struct {
	Kind    MappingKind `json:"kind"`
	Request string      `json:"request"`
	Before  string      `json:"before"`
	After   string      `json:"after"`

	sources []string // the arguments from which Before and After were computed
}

// Ineffective is a new or changed location that no request reaches.
type Ineffective struct {
	Location Location
	Reason   string
}

// Report is the result of a comparison.
type Report struct {
	Groups      []Group
	Ineffective []Ineffective
}

// Group holds the locations that have the same changes.
type Group struct {
	Changes   []Change   `json:"changes"`
	Locations []Location `json:"locations"`
}

// grouper collects groups.
type grouper struct {
	groups      []Group
	indexes     map[string]int
	ineffective []Ineffective
}

func (g *grouper) add(at Location, changes []Change) {
	if len(changes) == 0 {
		return
	}
	changes = slices.Clone(changes)
	slices.SortStableFunc(changes, func(a, b Change) int { return a.rank() - b.rank() })
	key := fmt.Sprintf("%q", changes)
	i, known := g.indexes[key]
	if !known {
		i = len(g.groups)
		g.indexes[key] = i
		g.groups = append(g.groups, Group{Changes: changes})
	}
	g.groups[i].Locations = append(g.groups[i].Locations, at)
}

// sorted returns the groups, those that open access first.
func (g *grouper) sorted() []Group {
	groups := append([]Group{}, g.groups...)
	slices.SortStableFunc(groups, func(a, b Group) int { return cmp.Compare(a.Changes[0].rank(), b.Changes[0].rank()) })
	return groups
}

// hideSecrets applies hide to every text of the report. A secret that has changed is marked as in a diff of the files.
func (r *Report) hideSecrets(hide func(string) string) {
	for i := range r.Ineffective {
		r.Ineffective[i].Location.hideSecrets(hide)
		r.Ineffective[i].Reason = hide(r.Ineffective[i].Reason)
	}
	for _, g := range r.Groups {
		for i := range g.Changes {
			c := &g.Changes[i]
			differs := c.Before != c.After
			for _, text := range []*string{&c.Setting, &c.Before, &c.After, &c.UsedBy, &c.Detail} {
				*text = hide(*text)
			}
			if differs && c.Before == c.After {
				c.After = strings.ReplaceAll(c.After, "(hidden)", "(hidden:new)")
			}
		}
		for i := range g.Locations {
			g.Locations[i].hideSecrets(hide)
		}
	}
}

func (l *Location) hideSecrets(hide func(string) string) {
	for _, text := range []*string{&l.Server, &l.Location, &l.Example} {
		*text = hide(*text)
	}
	if m := l.Mapping; m != nil { // hide would not recognize a part of a secret
		texts := append([]string{m.Request, m.Before, m.After}, m.sources...)
		if slices.ContainsFunc(texts, func(text string) bool { return hide(text) != text }) {
			l.Mapping = nil
		}
	}
}
