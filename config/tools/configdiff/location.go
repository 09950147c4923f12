package configdiff

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// The settings that have an effect only in some locations. Leaving them out elsewhere lets a directive move to an outer block unnoticed.
var (
	staticFileFields = wordSet("Settings.Index Settings.Listing Settings.MP4 CompressorSettings.Static")
	fileSystemFields = wordSet("Settings.Root Settings.Symlinks Settings.OpenFileCache")
	mediaTypeFields  = wordSet("Settings.Types Settings.DefaultType")
	// lateFields apply only to the requests that pass the rewrite phase.
	lateFields = wordSet(`Settings.SatisfyAny Settings.LimitSettings Settings.AuthSettings SubrequestSettings.AuthRequest
		SubrequestSettings.AuthRequestSet SubrequestSettings.Mirror Location.TryFiles`)
	// variableFields are exceptions to lateFields: "if" may test their variables.
	variableFields = wordSet("SecureLink.Link SecureLink.MD5 SecureLink.Secret Referers.None Referers.Blocked Referers.Pages")
)

func (f *field) isIn(set map[string]bool) bool { return set[f.key] || set[f.group] }

// defaultLocation returns what handles the requests that match no location, and the sessions of a stream server.
func defaultLocation(s *config.Server) *config.Location {
	l := s.DefaultLocation()
	if s.Stream != nil {
		l.Proxy = s.Stream.Proxy
	}
	return l
}

// compareLocations compares what two locations do with a request.
func (c *comparison) compareLocations(a, b *config.Location) []Change {
	steps := c.compareSteps(a.Rewrite, b.Rewrite)
	changes := slices.Concat(steps, c.compareBlocks(a, b))
	var inner []Change
	if a.LimitExcept != nil || b.LimitExcept != nil {
		changes = append(changes, compareMethods(a.LimitExcept, b.LimitExcept)...)
		inner = c.compareInnerBlocks("limit_except", bodyOfLimitExcept(a), bodyOfLimitExcept(b), changes)
	}
	oldBranches := c.before.branches(a)
	newBranches := c.after.branches(b)
	for _, key := range sortedKeys(oldBranches, newBranches) {
		before := cmp.Or(oldBranches[key], branch{body: a})
		after := cmp.Or(newBranches[key], branch{body: b})
		isOneSided := before.title == "" || after.title == ""
		for _, change := range c.compareInnerBlocks(cmp.Or(after.title, before.title), before.body, after.body, changes) {
			// The steps already show that the requests end here.
			responds := finalReturn(before.body.Rewrite) != nil || finalReturn(after.body.Rewrite) != nil
			if !isOneSided || !responds || change.Category == ResponseHeaders {
				inner = append(inner, change)
			}
		}
	}
	changes = append(changes, inner...)
	if refusesAll(b) || (c.after.servesNothing(b) && !c.before.servesNothing(a)) { // whatever else has changed, no client gains access
		for i := range changes {
			if changes[i].Effect == Opens || changes[i].Effect == MayOpen {
				changes[i].Category = Other
				changes[i].Effect = ""
			}
		}
	}
	c.markBypasses(changes[:len(steps)], a, b)
	return changes
}

func bodyOfLimitExcept(l *config.Location) *config.Location {
	if l.LimitExcept == nil {
		return l
	}
	body := *l.LimitExcept.Body
	body.TryFiles = l.TryFiles // the change of limit_except stands for its loss
	return &body
}

// branch is an "if" block.
type branch struct {
	title string
	body  *config.Location
}

func (s *side) branches(l *config.Location) map[string]branch {
	list := map[string]branch{}
	repeats := map[string]int{}
	for _, step := range l.Rewrite {
		if step, ok := step.(*config.If); ok {
			condition := s.condition(step.Condition)
			repeats[condition.id]++
			list[fmt.Sprint(condition.id, repeats[condition.id])] = branch{title: condition.text, body: step.Body}
		}
	}
	return list
}

// compareInnerBlocks returns the changes of an "if" or "limit_except" block that its location does not have too.
func (c *comparison) compareInnerBlocks(title string, a, b *config.Location, outer []Change) (changes []Change) {
	for _, change := range c.compareBlocks(a, b) {
		if !slices.Contains(outer, change) {
			change.Setting = title + ": " + change.Setting
			changes = append(changes, change)
		}
	}
	return changes
}

// compareBlocks compares the settings and the content handlers of two blocks.
func (c *comparison) compareBlocks(a, b *config.Location) []Change {
	bothRespond := finalReturn(a.Rewrite) != nil && finalReturn(b.Rewrite) != nil
	applies := func(f *field) bool {
		switch {
		case closesConnection(a) && closesConnection(b):
			return f.key == "Settings.AccessLogs" || f.key == "Location.Internal" || f.group == "Settings.RealIP"
		case f.key == "Settings.ClientMaxBodySize": // a server's own "return" comes first
			return !bothRespond || a.Pattern != "" || b.Pattern != ""
		case f.isIn(staticFileFields):
			return servesFiles(b) && (servesFiles(a) || f.category == Access)
		case f.isIn(fileSystemFields):
			return c.before.usesRoot(a) && c.after.usesRoot(b)
		case f.isIn(mediaTypeFields):
			return usesMediaTypes(a) && usesMediaTypes(b)
		case f.group == "Settings.FastCGIScript":
			return c.before.usesVariable(a, "fastcgi_") && c.after.usesVariable(b, "fastcgi_")
		case f.key == "AuthSettings.AuthBasicUserFile":
			return hasBasicAuth(a) && hasBasicAuth(b) && !bothRespond
		}
		return !bothRespond || !f.isIn(lateFields) || f.isIn(variableFields)
	}
	changes := slices.Concat(c.compareStructs(a, b, "", applies), c.compareStructs(a.Settings, b.Settings, "", applies))
	if bothRespond {
		return changes
	}
	changes = append(changes, c.compareAccessRules(a.Settings, b.Settings)...)
	if a.Proxy == nil || b.Proxy == nil || a.Proxy.Kind != b.Proxy.Kind {
		return append(changes, c.compareHandlers(a, b)...)
	}
	kind := b.Proxy.Kind
	return slices.Concat(
		changes,
		c.comparePasses(a, b),
		c.compareStructs(a.UpstreamSettings(), b.UpstreamSettings(), kind.DirectiveName(""), func(f *field) bool {
			switch {
			case f.group == "ProxySettings.TLS":
				return c.isStream || (a.Proxy.MayUseTLS() && b.Proxy.MayUseTLS())
			case strings.HasPrefix(f.key, "CacheSettings.") && !uncachedFields[f.key]:
				return !a.UpstreamSettings().Cache.Zone.IsZero() && !b.UpstreamSettings().Cache.Zone.IsZero()
			}
			return true
		}),
	)
}

// uncachedFields are the fields of CacheSettings that matter without a cache.
var uncachedFields = wordSet("CacheSettings.Zone CacheSettings.ForceRanges CacheSettings.Slice CacheSettings.Purge CacheSettings.PurgeMethod")

func hasBasicAuth(l *config.Location) bool {
	return l.AuthBasic.Value != "" && l.AuthBasic.Value != "off"
}

func servesFiles(l *config.Location) bool {
	return l.Proxy == nil && finalReturn(l.Rewrite) == nil && !deniesAll(l.Settings)
}

func closesConnection(l *config.Location) bool {
	const noResponse = 444
	r := finalReturn(l.Rewrite)
	return r != nil && r.Code == noResponse && len(l.Rewrite) == 1
}

func usesMediaTypes(l *config.Location) bool {
	returnsBody := func(step config.RewriteInstruction) bool {
		r, ok := step.(*config.Return)
		return ok && r.Text.Value != "" && r.Code/100 != 3
	}
	return servesFiles(l) || slices.ContainsFunc(l.Rewrite, returnsBody)
}

func (s *side) usesRoot(l *config.Location) bool {
	storesFiles := l.Proxy != nil && l.UpstreamSettings().Cache.Store.On
	return servesFiles(l) || l.TryFiles != nil || storesFiles || s.usesVariable(l, "document_root ", "realpath_root ", "request_filename ")
}

// usesVariable reports whether a location may evaluate a variable whose name, followed by a space, starts with one of the prefixes.
func (s *side) usesVariable(l *config.Location, prefixes ...string) bool {
	steps, _ := s.steps(l.Rewrite)
	used := []string{s.variablesIn(l), s.variablesIn(l.Settings), s.expand(join(" ", steps...))}
	if l.Proxy != nil {
		used = append(used, s.expand(s.pass(l)), s.variablesIn(l.UpstreamSettings()), s.variablesInHeaders(l))
	}
	return slices.ContainsFunc(prefixes, func(prefix string) bool {
		return slices.ContainsFunc(used, func(text string) bool { return strings.Contains(text, "$"+prefix) })
	})
}

func (s *side) variablesInHeaders(l *config.Location) string {
	var values []value
	for _, h := range l.UpstreamSettings().SetHeaders {
		values = append(values, s.text(h.Value))
	}
	return s.expand(join(" ", values...))
}

// compareHandlers compares two blocks that do not pass requests on with the same protocol.
func (c *comparison) compareHandlers(a, b *config.Location) []Change {
	if a.Proxy == nil && b.Proxy == nil && servesFiles(a) == servesFiles(b) {
		return nil
	}
	change := Change{Category: Routing, Setting: "handler", Before: c.before.handler(a), After: c.after.handler(b)}
	if c.isStream {
		change.Before = strings.TrimSuffix(change.Before, c.before.handler(&config.Location{Settings: a.Settings}))
		change.After = strings.TrimSuffix(change.After, c.after.handler(&config.Location{Settings: b.Settings}))
	}
	if a.Proxy != nil && a.Proxy.Kind == config.KindFastCGI && servesFiles(b) {
		change.Category = Access
		change.Effect = Opens
		change.Detail = "clients may get the source code of scripts"
	}
	return []Change{change}
}

func (s *side) handler(l *config.Location) string {
	switch {
	case l.Proxy != nil:
		return l.Proxy.Kind.DirectiveName("pass ") + s.pass(l).text
	case servesFiles(l):
		return "files from " + s.formatAny(l.Root).text
	}
	return ""
}

func (c *comparison) compareRequestHeaders(a, b *config.Location) []Change {
	before := a.UpstreamSettings()
	after := b.UpstreamSettings()
	key := listPair{
		before: listIDOf(reflect.ValueOf(before.SetHeaders)),
		after:  listIDOf(reflect.ValueOf(after.SetHeaders)),
		prefix: fmt.Sprint(b.Proxy.Kind, before.HTTPVersion, after.HTTPVersion),
	}
	changes, known := c.lists[key]
	if !known {
		changes = inCategory(c.compareSettings(c.before.requestHeaders(a), c.after.requestHeaders(b)), RequestHeaders)
		c.lists[key] = changes
	}
	return changes
}

// requestHeaders returns the headers or parameters that a location sets, with the defaults.
func (s *side) requestHeaders(l *config.Location) settings {
	out := settings{}
	ps := l.UpstreamSettings()
	if l.Proxy != nil && l.Proxy.Kind.IsCGI() {
		for _, h := range ps.SetHeaders {
			out.add(h.Name, l.Proxy.Kind.DirectiveName("param ")+h.Name, join(" ", s.word(h.Value.Value), flag("if_not_empty", h.IfNotEmpty)))
		}
		return out
	}
	directive := cmp.Or(l.Proxy, &config.ProxyPass{}).Kind.DirectiveName("set_header ")
	for _, h := range ps.SetHeaders {
		out.add(ascii.ToLower(h.Name), directive+h.Name, s.word(h.Value.Value))
	}
	defaults := map[string]string{"Host": "$proxy_host", "Connection": flag("close", ps.HTTPVersion == config.HTTP10).text}
	for header, text := range defaults {
		if key := ascii.ToLower(header); out[key].values == nil {
			out.add(key, directive+header, s.word(text))
		}
	}
	return out
}
