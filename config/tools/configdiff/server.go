package configdiff

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

func (c *comparison) compareServers() error {
	pairs, err := c.pairServers()
	if err != nil {
		return err
	}
	for _, p := range pairs {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		s := &serverComparison{comparison: c, serverPair: p, oldTree: newTree(p.before), newTree: newTree(p.after)}
		if err := s.run(); err != nil {
			return err
		}
	}
	return nil
}

// serverComparison compares two servers.
type serverComparison struct {
	*comparison
	serverPair       *serverPair
	oldTree, newTree *tree
	examples         map[*config.Location]string // a path for each location of the new server
	changes          map[[2]*config.Location][]Change
}

func (s *serverComparison) run() error {
	p := s.serverPair
	oldNamed, newNamed := s.pairNamedLocations()
	if len(s.after.oldNames) > 0 { // the cached results do not know these names
		s.clearCaches()
		defer s.clearCaches()
	}
	defer func() { s.after.oldNames = nil }()
	s.changes = map[[2]*config.Location][]Change{}
	s.examples = map[*config.Location]string{}
	restore := s.pairVariables(blocksOf(p.before), blocksOf(p.after), (*side).isLocalToServer)
	defer restore()

	own := s.compareOwnSettings()
	named := map[string][]Change{}
	for _, name := range sortedKeys(oldNamed, newNamed) {
		if changes := s.compareNamedLocations(oldNamed[name], newNamed[name]); len(changes) > 0 {
			named[name] = changes
		}
	}
	if len(named) > 0 || !s.hasSameLocations() {
		if err := s.compareRoutes(); err != nil {
			return err
		}
	}
	if err := s.reportServerBypasses(); err != nil {
		return err
	}
	s.warnOfLocationsAfterReturn()
	s.report("", p.after.Pos, "/", own)
	for _, name := range sortedKeys(named, nil) {
		l := cmp.Or(newNamed[name], oldNamed[name])
		s.report(titleOf(l), l.Pos, s.exampleForNamed(l.Pattern), named[name])
	}
	return nil
}

// report adds the changes of a location.
func (s *serverComparison) report(title string, pos config.Pos, path string, changes []Change) {
	s.reportAt(s.locate(title, pos, path), changes)
}

func (s *serverComparison) locate(title string, pos config.Pos, path string) Location {
	p := s.serverPair
	return Location{Server: serverTitle(p.after), Location: title, File: pos.File, Line: pos.Line, Example: s.exampleURL(p.origin, path)}
}

func (s *serverComparison) reportAt(at Location, changes []Change) {
	if len(changes) == 0 {
		return
	}
	if before := serverTitle(s.serverPair.before); before != at.Server {
		change := Change{Category: Routing, Setting: "server", Before: before, After: at.Server}
		if s.serverPair.isDefault {
			change.Detail = "the default server, for unknown hosts"
		}
		changes = slices.Insert(slices.Clone(changes), 0, change)
	}
	s.add(at, changes)
}

// earlyErrorPage matches the error pages for requests that fail before they have a location.
var earlyErrorPage = regexp.MustCompile(`^error_page (400|405|408|414|421|49\d|50[15])$`)

// compareOwnSettings compares what applies before a location is selected.
func (s *serverComparison) compareOwnSettings() []Change {
	a := s.serverPair.before
	b := s.serverPair.after
	changes := slices.Concat(
		s.compareStructs(a, b, "", nil),
		s.compareStructs(a.ServerSettings, b.ServerSettings, "", func(f *field) bool {
			return f.group != "ServerSettings.TLS" || s.serverPair.usesTLS
		}),
		inCategory(s.compareValues("captures of server_name", capturingNames(a), capturingNames(b)), Routing),
	)
	if s.isStream {
		changes = append(changes, s.compareStructs(a.Stream, b.Stream, "", nil)...)
	}
	if s.oldTree.nodes[0].Rewrite != nil && s.newTree.nodes[0].Rewrite != nil { // their steps are those of the default location
		return changes
	}
	changes = append(changes, s.compareSteps(stepsBeforeLocations(a), stepsBeforeLocations(b))...)
	responds := slices.ContainsFunc(a.Rewrite, mayRespond) && slices.ContainsFunc(b.Rewrite, mayRespond)
	early := s.compareStructs(a.Settings, b.Settings, "", func(f *field) bool {
		switch {
		case f.key == "Settings.ErrorPages":
			return true
		case f.group == "Settings.RealIP" || f.isIn(variableFields):
			return len(b.Rewrite) > 0
		}
		return responds && (f.category == ResponseHeaders || f.key == "Settings.AccessLogs")
	})
	for _, change := range early {
		name := cmp.Or(change.UsedBy, change.Setting)
		if responds || !strings.HasPrefix(name, "error_page") || earlyErrorPage.MatchString(name) {
			changes = append(changes, change)
		}
	}
	return changes
}

func stepsBeforeLocations(s *config.Server) []config.RewriteInstruction {
	if finalReturn(s.Rewrite) != nil {
		return nil
	}
	return s.Rewrite
}

func capturingNames(s *config.Server) (list []value) {
	for _, n := range s.Names {
		if n.Kind == config.NameRegex && strings.Contains(n.Name, "(") {
			list = append(list, literal("~"+n.Name))
		}
	}
	return list
}

// pairNamedLocations returns the named locations by their old names. Those that only one server has count as renamed, in their order.
func (s *serverComparison) pairNamedLocations() (before, after map[string]*config.Location) {
	index := func(server *config.Server) map[string]*config.Location {
		named := map[string]*config.Location{}
		for _, l := range server.Locations {
			if l.Kind == config.MatchNamed {
				named[l.Pattern] = l
			}
		}
		return named
	}
	before = index(s.serverPair.before)
	after = index(s.serverPair.after)
	var removed []string
	for _, l := range s.serverPair.before.Locations {
		if l.Kind == config.MatchNamed && after[l.Pattern] == nil {
			removed = append(removed, l.Pattern)
		}
	}
	s.after.oldNames = map[string]string{}
	for _, l := range s.serverPair.after.Locations {
		if l.Kind == config.MatchNamed && before[l.Pattern] == nil && len(removed) > 0 {
			s.after.oldNames[l.Pattern] = removed[0]
			s.after.oldNames[removed[0]] = removed[0] + " (missing)"
			after[removed[0]] = l
			delete(after, l.Pattern)
			removed = removed[1:]
		}
	}
	return before, after
}

func (s *serverComparison) compareNamedLocations(a, b *config.Location) []Change {
	switch {
	case a == nil:
		return []Change{{Category: Routing, Setting: "location", After: b.Pattern}}
	case b == nil:
		return []Change{{Category: Routing, Setting: "location", Before: a.Pattern}}
	}
	return s.compareLocations(a, b)
}

// exampleForNamed returns a path whose try_files leads to a named location, or "".
func (s *serverComparison) exampleForNamed(name string) string {
	for _, n := range s.newTree.nodes {
		if n.TryFiles != nil && n.TryFiles.Last.Value == name && s.examples[n.Location] != "" {
			return s.examples[n.Location]
		}
	}
	return ""
}

// hasSameLocations reports whether the search for paths is unnecessary, as it is for most servers.
func (s *serverComparison) hasSameLocations() bool {
	if s.oldTree.shape != s.newTree.shape {
		return false
	}
	for i, n := range s.newTree.nodes {
		if len(s.compareNodes(s.oldTree.nodes[i], n)) > 0 {
			return false
		}
	}
	return true
}

func (s *serverComparison) compareRoutes() error {
	r, err := s.findRoutes(s.oldTree, s.newTree)
	if err != nil {
		return err
	}
	edited := s.editedNodes(s.oldTree, s.newTree)
	unreachable, err := s.warnOfUnreachable(r, edited)
	if err != nil {
		return err
	}
	reached := map[string]bool{}
	classes := slices.Clone(r.classes)
	if steps := s.newTree.nodes[0].Rewrite; len(steps) == 1 && isRefusal(finalReturn(steps).Code) { // one example says it all
		classes = classes[:1]
	}
	slices.SortStableFunc(classes, func(a, b pathClass) int { return a.after.index - b.after.index })
	for _, class := range classes {
		if class.before.addsSlash && class.after.addsSlash {
			continue
		}
		a := s.oldTree.nodeOf(class.before)
		b := s.newTree.nodeOf(class.after)
		reached[b.key] = true
		s.examples[b.Location] = cmp.Or(s.examples[b.Location], class.example)
		changes := s.compareNodes(a, b)
		if len(changes) == 0 {
			continue
		}
		at := s.locate(b.title, b.Pos, class.example)
		if slices.ContainsFunc(changes, func(c Change) bool { return c.Category == Routing || c.Category == Access }) {
			at.Mapping = s.compareMappings(r, class, a, b)
		}
		if edited[b] {
			changes = slices.Concat(changes, s.noteOverride(r, b))
		}
		s.reportAt(at, changes)
	}
	oldNodes := s.oldTree.nodesByKey()
	for _, b := range s.newTree.nodes[1:] { // a rewrite may reach what no example does
		isShadowed := unreachable[b] != "" && unreachable[b] != noPathMatches
		if a := oldNodes[b.key]; a != nil && !reached[b.key] && !isShadowed {
			s.report(b.title, b.Pos, "", s.compareNodes(a, b))
		}
	}
	for _, class := range r.unsure {
		a := s.oldTree.nodes[class.before.index]
		b := s.newTree.nodes[class.after.index]
		n := b
		if class.after.index == 0 {
			n = a
		}
		s.report(n.title, n.Pos, "", []Change{{
			Category: Access, Effect: MayOpen, Setting: "location", Before: a.title, After: b.title,
			Detail: "its pattern or position has changed, and the patterns are too complex to tell which requests that affects",
		}})
	}
	return nil
}

// nodeOf returns a location that does what the target does.
func (t *tree) nodeOf(to target) *node {
	n := t.nodes[to.index]
	if !to.addsSlash {
		return n
	}
	redirect := &config.Location{Pos: n.Pos, Settings: n.Settings, ProtocolSettings: n.ProtocolSettings, Internal: n.Internal}
	redirect.Rewrite = []config.RewriteInstruction{&config.Return{Code: http.StatusMovedPermanently, Text: config.Text{Value: n.Pattern}}}
	return &node{Location: redirect, title: n.title, key: n.key + " redirect"}
}

func (s *serverComparison) compareNodes(a, b *node) []Change {
	key := [2]*config.Location{a.Location, b.Location}
	changes, known := s.changes[key]
	if known {
		return changes
	}
	changes = s.compareLocations(a.Location, b.Location)
	if len(changes) > 0 && s.newTree.authorizesRequests(b) {
		for i := range changes {
			if changes[i].Category == Routing {
				changes[i].Category = Access
				changes[i].Effect = MayOpen
			}
		}
	}
	oldName := s.serverPair.before.Names[0].Name
	newName := s.serverPair.after.Names[0].Name
	if oldName != newName && (b.ServerNameInRedirect || s.after.usesVariable(b.Location, "server_name ")) {
		changes = append(changes, Change{Category: RequestHeaders, Setting: "$server_name", Before: oldName, After: newName})
	}
	if a.title != b.title && (len(changes) > 0 || s.usesOtherCaptures(a, b)) {
		changes = slices.Insert(changes, 0, Change{Category: Routing, Setting: "location", Before: a.title, After: b.title})
	}
	s.changes[key] = changes
	return changes
}

// authorizesRequests reports whether an auth_request names the location.
func (t *tree) authorizesRequests(n *node) bool {
	if t.authRequests == nil {
		t.authRequests = map[string]bool{}
		for _, other := range t.nodes {
			t.authRequests[other.AuthRequest] = other.AuthRequest != ""
		}
	}
	return t.authRequests[n.Pattern]
}

var groupName = regexp.MustCompile(`\(\?P?[<'](\w+)`)

// usesOtherCaptures reports whether equal settings may have other values, because they use the captures of another expression.
func (s *serverComparison) usesOtherCaptures(a, b *node) bool {
	regexesOf := func(n *node) []config.Regex {
		return slices.DeleteFunc(slices.Clone(n.patterns), func(p config.Regex) bool { return !strings.Contains(p.Pattern, "(") })
	}
	before := regexesOf(a)
	after := regexesOf(b)
	if slices.EqualFunc(before, after, func(a, b config.Regex) bool { return a.Pattern == b.Pattern }) {
		return false
	}
	names := strings.Split("123456789", "")
	for _, p := range slices.Concat(before, after) {
		for _, m := range groupName.FindAllStringSubmatch(p.Pattern, -1) {
			names = append(names, config.VariableName(m[1])+" ")
		}
	}
	return s.after.usesVariable(b.Location, names...)
}
