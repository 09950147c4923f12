package configdiff

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/weir-lb/weir/config"
)

// The fields that restrict access if they are set, and those that grant it.
var (
	restrictingFields = wordSet(`Location.Internal AuthSettings.AuthBasic JWT.Realm AuthOIDC.Provider SubrequestSettings.AuthRequest
		AuthSettings.Require JWT.Require TLS.VerifyClient TLS.CRL TLS.RejectHandshake SymlinkPolicy.Rule`)
	grantingFields = wordSet(`Listing.AutoIndex Location.API Location.APIDetails Location.Metrics Location.Dashboard Location.StubStatus
		Location.CachePurge CacheSettings.Purge CacheSettings.PurgeMethod RealIP.From Server.HasTunnel Settings.SatisfyAny`)
)

// effectOf returns the direction of a change of a field in the category Access.
func effectOf(f *field, c Change) Effect {
	isOff := func(text string) bool { return text == "" || text == "off" || text == "all" }
	isAdded := isOff(c.Before)
	isRemoved := isOff(c.After)
	if f.key == "TLS.VerifyClient" { // "optional" admits every client
		isAdded = c.After == "on"
		isRemoved = c.Before == "on"
	}
	switch {
	case c.UsedBy != "" || isAdded == isRemoved:
		return MayOpen
	case restrictingFields[f.key]:
		return opensIf(isRemoved)
	case grantingFields[f.key]:
		return opensIf(isAdded)
	case isAdded:
		return Restricts
	}
	return MayOpen
}

func opensIf(opens bool) Effect {
	if opens {
		return Opens
	}
	return Restricts
}

// ruleTable finds the first allow or deny rule for a client. Package access has no such function without a request.
type ruleTable struct {
	rules   []config.AccessRule
	first   map[netip.Prefix]int // the zero prefix stands for Unix sockets
	all     int                  // the index of the first rule for all clients
	lengths []int
}

func newRuleTable(rules []config.AccessRule) *ruleTable {
	t := &ruleTable{rules: rules, first: map[netip.Prefix]int{}, all: len(rules)}
	for i, r := range slices.Backward(rules) {
		if r.All {
			t.all = i
			continue
		}
		t.first[r.Prefix] = i
		if !slices.Contains(t.lengths, r.Prefix.Bits()) {
			t.lengths = append(t.lengths, r.Prefix.Bits())
		}
	}
	return t
}

// The results of the rules, from the strictest.
const (
	denied = iota
	unmatched
	allowed // differs from unmatched only with "satisfy any"
)

func (t *ruleTable) decide(client netip.Addr, satisfyAny bool) int {
	first := t.all
	for _, bits := range t.lengths {
		prefix, err := client.Prefix(bits)
		if i, ok := t.first[prefix]; ok && err == nil {
			first = min(first, i)
		}
	}
	switch {
	case first == len(t.rules):
		return unmatched
	case !t.rules[first].Allow:
		return denied
	case satisfyAny:
		return allowed
	}
	return unmatched
}

// sampleClients returns an address from each range that the rules treat alike.
func sampleClients(rules []config.AccessRule) []netip.Addr {
	clients := []netip.Addr{netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("2001:db8::1")}
	var neighbors []netip.Addr
	for _, r := range rules {
		if !r.Prefix.IsValid() {
			continue
		}
		last := r.Prefix.Addr().AsSlice()
		for bit := r.Prefix.Bits(); bit < 8*len(last); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		end, _ := netip.AddrFromSlice(last)
		clients = append(clients, r.Prefix.Addr())
		neighbors = append(neighbors, end.Next(), r.Prefix.Addr().Prev())
	}
	return slices.Concat(clients, slices.DeleteFunc(neighbors, func(a netip.Addr) bool { return !a.IsValid() }), []netip.Addr{{}})
}

// compareAccessRules compares allow and deny by their result, so a new order without effect is no change.
func (c *comparison) compareAccessRules(a, b *config.Settings) []Change {
	if len(a.AccessRules)+len(b.AccessRules) == 0 {
		return nil
	}
	satisfyAny := a.SatisfyAny || b.SatisfyAny
	key := listPair{
		before: listIDOf(reflect.ValueOf(a.AccessRules)),
		after:  listIDOf(reflect.ValueOf(b.AccessRules)),
		prefix: flag("any", satisfyAny).text,
	}
	changes, known := c.lists[key]
	if known {
		return changes
	}
	changes = c.compareValues("allow/deny", c.before.ruleValues(a.AccessRules), c.after.ruleValues(b.AccessRules))
	effect, detail := compareDecisions(a.AccessRules, b.AccessRules, satisfyAny)
	if effect == "" {
		changes = nil
	}
	for i := range changes {
		changes[i].Category = Access
		changes[i].Effect = effect
		changes[i].Detail = detail
	}
	c.lists[key] = changes
	return changes
}

func (s *side) ruleValues(rules []config.AccessRule) (values []value) {
	for _, r := range rules {
		v, _ := s.formatDirective(r)
		values = append(values, v)
	}
	return values
}

// compareDecisions returns no effect if the rules treat every client as before. The detail names a client that they do not.
func compareDecisions(a, b []config.AccessRule, satisfyAny bool) (effect Effect, detail string) {
	both := slices.Concat(a, b)
	if slices.ContainsFunc(both, func(r config.AccessRule) bool { return !r.Condition.IsZero() }) {
		return MayOpen, ""
	}
	before := newRuleTable(a)
	after := newRuleTable(b)
	for _, client := range sampleClients(both) {
		gain := after.decide(client, satisfyAny) - before.decide(client, satisfyAny)
		if gain == 0 || (gain < 0 && effect != "") {
			continue
		}
		effect = opensIf(gain > 0)
		detail = "as for the client " + client.String()
		if !client.IsValid() {
			detail = "for the clients of Unix sockets"
		}
		if effect == Opens {
			break
		}
	}
	return effect, detail
}

// deniesAll reports whether the rules refuse every client.
func deniesAll(s *config.Settings) bool {
	rules := s.AccessRules
	return len(rules) > 0 && rules[0].All && !rules[0].Allow && !s.SatisfyAny
}

// refusesAll reports whether a location refuses every request of a client.
func refusesAll(l *config.Location) bool {
	if r := finalReturn(l.Rewrite); r != nil && len(l.Rewrite) == 1 {
		return l.Internal || isRefusal(r.Code)
	}
	return l.Internal || (deniesAll(l.Settings) && len(l.Rewrite) == 0)
}

func isRefusal(status int) bool { return status >= 400 }

// compareMethods compares the arguments of limit_except.
func compareMethods(a, b *config.LimitExcept) []Change {
	methods := func(l *config.LimitExcept) (list []value) {
		if l != nil {
			for _, method := range slices.Compact(slices.Sorted(slices.Values(l.Methods))) {
				list = append(list, literal(method))
			}
		}
		return list
	}
	before := methods(a)
	after := methods(b)
	change := Change{Category: Access, Setting: "limit_except", Before: join(" ", before...).text, After: join(" ", after...).text}
	if change.Before == change.After {
		return nil
	}
	change.Effect = opensIf(b == nil || (a != nil && len(subtract(after, before)) > 0))
	return []Change{change}
}
