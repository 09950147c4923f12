package configtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/dryrun"
)

// ReplayOptions configures a Replay.
type ReplayOptions struct {
	URLs     []string        // the schemes, hosts and ports to which the log belongs; optional
	Header   []string        // sent with every request
	Progress func(lines int) // called every thousand lines
}

// Summary is the result of a Replay. Each line counts in one of the six numbers after Lines.
type Summary struct {
	Lines      int `json:"lines"`
	Same       int `json:"same"`
	Proxied    int `json:"proxied"`
	Different  int `json:"different"`
	Skipped    int `json:"skipped"`
	Unreadable int `json:"unreadable"`
	Ambiguous  int `json:"ambiguous"`

	FirstUnreadable     string        `json:"first_unreadable,omitempty"` // FILE:LINE
	AssumedURLs         []string      `json:"assumed_urls,omitempty"`
	LogFormats          []string      `json:"log_formats"`    // those of the configuration that lines have
	MissingFields       []string      `json:"missing_fields"` // variables that the replay has needed, but the log lacks
	Differences         []*Difference `json:"differences"`
	PossibleDifferences []*Difference `json:"possible_differences"` // of ambiguous lines
	ProxiedRefusals     []*Difference `json:"proxied_refusals"`     // logged with 401 or 403, and now passed to a backend
	ProxiedStatuses     []*Difference `json:"proxied_statuses"`     // likewise, with another status that a rule can have
	Unchecked           []Unchecked   `json:"unchecked"`
	TestCount           int           `json:"test_count"`
	Tests               string        `json:"tests"`
}

// Difference is a group of requests with the same route and statuses.
type Difference struct {
	Server       string    `json:"server"`
	Location     string    `json:"location"`
	LoggedStatus int       `json:"logged_status"`
	Status       int       `json:"status"`
	Count        int       `json:"count"`
	Examples     []Example `json:"examples"`

	// LoggedResponder is "backend" or "server" if the log shows that this has answered, and now the other one would.
	LoggedResponder string `json:"logged_responder,omitempty"`
}

// Example is a logged request, without the values of its parameters.
type Example struct {
	File    string `json:"file"`
	Line    int    `json:"line"`
	Request string `json:"request"`
}

// These limits make the memory independent of the log.
const (
	maxDifferences = 1000
	maxExamples    = 10
	maxURLSize     = 2000
)

// Replay compares access logs with a configuration, and keeps some of their requests as tests.
type Replay struct {
	ReplayOptions
	sandbox     Sandbox
	config      *config.Config
	origins     *originTable
	sites       *siteTable
	roots       relativeRoots
	summary     Summary
	differences map[differenceKey]*Difference
	samples     map[route]*sample
	sampleOrder []*sample
}

// route is the way of a request through the configuration.
type route struct {
	serverConf              *config.Server
	server                  string
	serverLine              int
	firstLocation, location string
}

func routeOf(r *dryrun.Result) route {
	return route{serverConf: r.ServerConf, server: r.Server, serverLine: r.ServerLine, firstLocation: r.FirstLocation, location: r.Location}
}

type differenceKey struct {
	route
	list                 *[]*Difference
	loggedStatus, status int
	loggedResponder      string
}

// NewReplay returns a Replay for a sandbox and its configuration.
func NewReplay(s Sandbox, cfg *config.Config, o ReplayOptions) (*Replay, error) {
	if cfg.HTTP == nil {
		return nil, errors.New(`the configuration has no "http" block`)
	}
	if s.OutsideInclude() != "" {
		return nil, errors.New("the tests would quote the configuration, but " + describeOutsideInclude(s))
	}
	p := &Replay{
		ReplayOptions: o,
		sandbox:       s,
		config:        cfg,
		origins:       newOriginTable(cfg.HTTP.Servers),
		sites:         newSiteTable(cfg.HTTP),
		roots:         findRelativeRoots(cfg),
		summary:       Summary{LogFormats: []string{}, MissingFields: []string{}},
		differences:   map[differenceKey]*Difference{},
		samples:       map[route]*sample{},
	}
	for _, line := range o.Header {
		if err := parseMessagePart("header "+line, new([]string), nil); err != nil {
			return nil, err
		}
	}
	for _, text := range o.URLs {
		at, err := parseOrigin(text)
		if err == nil {
			_, err = s.Do(&dryrun.Request{Method: http.MethodGet, URL: at.String(), RouteOnly: true})
		}
		if err != nil {
			return nil, err
		}
		p.origins.given = append(p.origins.given, at)
	}
	return p, nil
}

// Read replays one log. It fails if most of its lines are in another format.
func (p *Replay) Read(name string, log io.Reader) error {
	s := &p.summary
	before := *s
	at := config.Pos{File: name}
	reader := newLogReader(p.config, name)
	err := readLines(log, func(line []byte) error {
		at.Line++
		if len(bytes.TrimSpace(line)) == 0 {
			return nil
		}
		if s.Lines == before.Lines && bytes.Contains(line, []byte("\r")) {
			return errors.New("the lines end with CR alone; convert them to LF")
		}
		s.Lines++
		if s.Lines%1000 == 0 && p.Progress != nil {
			p.Progress(s.Lines)
		}
		return p.replayLine(reader, line, at)
	})
	if err != nil {
		return fmt.Errorf("%s: %w", at, err)
	}
	lines := s.Lines - before.Lines
	unreadable := s.Unreadable - before.Unreadable
	switch {
	case 2*unreadable <= lines:
		return nil
	case reader.problem != "":
		return fmt.Errorf("%s: %d of %d lines cannot be replayed: %s", name, unreadable, lines, reader.problem)
	}
	return fmt.Errorf(`%s: %d of %d lines are not in the log format "combined", "weir_json" or one of the configuration, in UTF-8; `+
		`add the log's "log_format" to the configuration, or remove any field before the client's address`, name, unreadable, lines)
}

// Finish returns the result. It fails if no request could be replayed.
func (p *Replay) Finish() (*Summary, error) {
	s := &p.summary
	if s.Same+s.Proxied+s.Different+s.Ambiguous == 0 {
		reason := ""
		if len(s.MissingFields) > 0 {
			reason = "; it lacks " + strings.Join(s.MissingFields, " and ")
		}
		return nil, fmt.Errorf("none of the %d lines of the log has a request that can be compared%s", s.Lines, reason)
	}
	for _, list := range []*[]*Difference{&s.Differences, &s.PossibleDifferences, &s.ProxiedRefusals, &s.ProxiedStatuses} {
		*list = append([]*Difference{}, *list...) // not null in JSON
		slices.SortStableFunc(*list, func(a, b *Difference) int { return b.Count - a.Count })
	}
	s.Unchecked = p.sites.unchecked()
	s.Tests, s.TestCount = p.testFile()
	return s, nil
}

func (p *Replay) replayLine(reader *logReader, line []byte, at config.Pos) error {
	s := &p.summary
	e, format, ok := reader.parse(line)
	if !ok {
		s.Unreadable++
		s.FirstUnreadable = cmp.Or(s.FirstUnreadable, at.String())
		return nil
	}
	if format != "" {
		s.LogFormats = appendNew(s.LogFormats, format)
	}
	if e.fields.hasOnlyRewrittenURI() {
		p.addMissingField("request_uri")
	}
	trials, err := p.tryOrigins(&e)
	if err != nil {
		return err
	}
	candidates := findCandidates(trials)
	switch len(candidates) {
	case 0:
		s.Skipped++
	case 1:
		p.addTrial(candidates[0], at)
	default:
		p.addAmbiguous(candidates, at)
	}
	return nil
}

// findCandidates returns the trials of the sites to which a line may belong.
func findCandidates(trials []trial) []*trial {
	if len(trials) == 1 && trials[0].verdict != skipped {
		return []*trial{&trials[0]}
	}
	filter := func(keep func(*trial) bool) (list []*trial) {
		for i := range trials {
			if keep(&trials[i]) {
				list = append(list, &trials[i])
			}
		}
		return list
	}
	withLoggedBackend := filter(func(t *trial) bool {
		return t.verdict >= proxied && t.result.Backend != nil && slices.Contains(t.result.Backend.Addresses, t.entry.Backend)
	})
	explaining := filter(func(t *trial) bool { return t.verdict >= proxied })
	switch {
	case withLoggedBackend != nil:
		return withLoggedBackend
	case slices.ContainsFunc(explaining, (*trial).isSpecific):
		return explaining
	case explaining != nil: // a site that accepts every path must not hide the broken location of another
		return append(explaining, filter(func(t *trial) bool { return t.verdict == different && t.isSpecific() })...)
	case trials == nil || slices.ContainsFunc(trials, func(t trial) bool { return t.verdict == skipped }):
		return nil
	}
	return append(filter((*trial).isSpecific), &trials[0])[:1] // it differs at every site
}

// addTrial counts a line that belongs to one site.
func (p *Replay) addTrial(t *trial, at config.Pos) {
	s := &p.summary
	switch {
	case t.verdict == different:
		s.Different++
		p.addDifference(&s.Differences, t, at)
	case isProxied(t.result):
		s.Proxied++
	default:
		s.Same++
	}
	site := p.sites.get(t.result.ServerConf)
	site.isChecked = true
	switch {
	case !t.mayHaveLostRule():
		for _, name := range t.result.Locations {
			site.checked[name] = true
		}
	case isRefusal(t.entry.Status):
		p.addDifference(&s.ProxiedRefusals, t, at)
	default:
		p.addDifference(&s.ProxiedStatuses, t, at)
	}
	p.addSample(t, true)
}

// addAmbiguous counts a line that may belong to several sites. It checks none of them, but is a fair test of a site that provides for it.
func (p *Replay) addAmbiguous(candidates []*trial, at config.Pos) {
	p.summary.Ambiguous++
	if candidates[0].entry.Host == "" {
		p.addMissingField("host")
	} else {
		p.addMissingField("server_port")
	}
	for _, t := range candidates {
		if t.verdict == different {
			p.addDifference(&p.summary.PossibleDifferences, t, at)
		} else {
			p.addSample(t, t.isSpecific() || t.entry.Target == "/")
		}
	}
}

func (p *Replay) addMissingField(variable string) {
	p.summary.MissingFields = appendNew(p.summary.MissingFields, "$"+variable)
}

func (p *Replay) addAssumedURLs(origins []origin) {
	for _, o := range origins {
		p.summary.AssumedURLs = appendNew(p.summary.AssumedURLs, o.String())
	}
}

func appendNew(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

func (p *Replay) addDifference(list *[]*Difference, t *trial, at config.Pos) {
	key := differenceKey{route: routeOf(t.result), list: list, loggedStatus: t.entry.Status, status: t.result.Status}
	if hasOtherResponder(t.result, t.entry) {
		key.loggedResponder = map[responder]string{byServer: "server", byBackend: "backend"}[t.entry.Responder]
	}
	d := p.differences[key]
	if d == nil {
		if len(*list) == maxDifferences {
			return
		}
		d = &Difference{
			Server:          key.server,
			Location:        key.location,
			LoggedStatus:    key.loggedStatus,
			Status:          key.status,
			LoggedResponder: key.loggedResponder,
		}
		p.differences[key] = d
		*list = append(*list, d)
	}
	d.Count++
	if len(d.Examples) == maxExamples {
		return
	}
	request := fmt.Sprintf("%.*s", maxURLSize, t.request.Method+" "+redactURL(t.request.URL))
	if !slices.ContainsFunc(d.Examples, func(e Example) bool { return e.Request == request }) {
		d.Examples = append(d.Examples, Example{File: at.File, Line: at.Line, Request: request})
	}
}
