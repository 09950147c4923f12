package configtest

import (
	"net/http"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/configblocks"
)

// site is what a replay knows about a server block.
type site struct {
	isChecked bool            // a line of the log is certainly its own
	checked   map[string]bool // likewise, by location

	varying  subjectSet       // what differs between runs or machines
	optional subjectSet       // what may also be missing
	statuses map[string][]int // by clientVariables, the statuses that they can cause
}

// subjectSet is a set of the labels of expectations, such as "backend header host", in lower case.
type subjectSet map[string]bool

// clientVariables are in the format combined, and a server often answers by them.
var clientVariables = []string{"remote_addr", "http_user_agent", "http_referer"}

// siteTable analyzes each server when a request first reaches it.
type siteTable struct {
	servers           []*config.Server
	sites             map[*config.Server]*site
	varying, optional variableSet
	derived           map[string]variableSet // by clientVariables
}

func newSiteTable(h *config.HTTP) *siteTable {
	graph := newVariableGraph(h)
	t := &siteTable{
		servers:  h.Servers,
		sites:    map[*config.Server]*site{},
		varying:  graph.withDerived(varyingVariables()),
		optional: graph.withDerived(machineVariables(h)),
		derived:  map[string]variableSet{},
	}
	for _, name := range clientVariables {
		t.derived[name] = graph.withDerived(variableSet{name: true})
	}
	return t
}

// get returns the site of a server, which may be nil.
func (t *siteTable) get(conf *config.Server) *site {
	if s := t.sites[conf]; s != nil {
		return s
	}
	s := &site{checked: map[string]bool{}, varying: subjectSet{}, optional: subjectSet{}, statuses: map[string][]int{}}
	t.sites[conf] = s
	if conf == nil {
		return s
	}
	own := &config.Location{Settings: conf.Settings, ProtocolSettings: conf.ProtocolSettings, Rewrite: conf.Rewrite}
	for _, l := range append(allLocations(conf.Locations, conf.Rewrite), own) {
		s.varying.addUsers(l, t.varying)
		s.optional.addUsers(l, t.optional)
		if l.Expires.Kind == config.ExpiresAfterModified || l.Expires.Kind == config.ExpiresDaily || l.Expires.Kind == config.ExpiresVariable {
			s.varying["header cache-control"] = true
		}
		if len(l.AccessRules) > 0 {
			s.statuses["remote_addr"] = append(s.statuses["remote_addr"], http.StatusForbidden)
		}
		for name, variables := range t.derived {
			s.statuses[name] = append(s.statuses[name], conditionalStatuses(l.Rewrite, variables)...)
		}
	}
	return s
}

// addUsers adds the subjects whose values a location computes from variables.
func (set subjectSet) addUsers(l *config.Location, variables variableSet) {
	add := func(text config.Text, subjects ...string) {
		if variables.isUsedIn(text) {
			for _, subject := range subjects {
				set[ascii.ToLower(subject)] = true
			}
		}
	}
	for _, h := range l.AddHeaders {
		add(h.Value, "header "+h.Name)
	}
	for _, edit := range slices.Concat(l.ResponseHeaderEdits, l.RequestHeaderEdits) {
		for _, h := range edit.Headers {
			add(h.Value, "header "+h.Name, "backend header "+h.Name)
		}
	}
	for _, page := range l.ErrorPages {
		add(page.Page, "header Location")
	}
	if l.Proxy != nil {
		add(l.Proxy.URL, "backend address", "backend uri", "subrequest address", "subrequest uri")
		for _, h := range l.UpstreamSettings().SetHeaders {
			add(h.Value, "backend header "+h.Name, "backend param "+h.Name)
		}
	}
	for _, step := range l.Rewrite {
		switch step := step.(type) {
		case *config.Return:
			if step.Code/100 == 3 {
				add(step.Text, "header Location")
			}
		case *config.Rewrite:
			add(step.Replacement, "header Location", "backend uri", "backend param QUERY_STRING")
		case *config.Set:
			if step.Name == "args" {
				add(step.Value, "backend uri", "backend param QUERY_STRING")
			}
		}
	}
}

// conditionalStatuses returns the statuses with which a script answers if one of the variables has a certain value.
func conditionalStatuses(script []config.RewriteInstruction, variables variableSet) (statuses []int) {
	for _, step := range script {
		branch, ok := step.(*config.If)
		if !ok || !variables.isUsedIn(branch.Condition.Variable) {
			continue
		}
		for _, step := range branch.Body.Rewrite {
			switch step := step.(type) {
			case *config.Return:
				statuses = append(statuses, step.Code)
			case *config.Rewrite:
				statuses = append(statuses, http.StatusMovedPermanently, http.StatusFound)
			}
		}
	}
	return statuses
}

// Unchecked is a server, or some of its locations, about which the log tells nothing certain.
type Unchecked struct {
	Server      string   `json:"server"`
	File        string   `json:"file"`
	Line        int      `json:"line"`
	WholeServer bool     `json:"whole_server"`
	Locations   []string `json:"locations"`
}

func (t *siteTable) unchecked() []Unchecked {
	list := []Unchecked{}
	for _, conf := range t.servers {
		s := t.sites[conf]
		u := Unchecked{Server: conf.Names[0].Name, File: conf.Pos.File, Line: conf.Pos.Line, WholeServer: s == nil || !s.isChecked}
		u.Locations = []string{}
		for _, l := range allLocations(conf.Locations, nil) {
			if name := configblocks.LocationName(l); l.Kind != config.MatchIfBlock && (u.WholeServer || !s.checked[name]) {
				u.Locations = append(u.Locations, name)
			}
		}
		if u.WholeServer || len(u.Locations) > 0 {
			list = append(list, u)
		}
	}
	return list
}
