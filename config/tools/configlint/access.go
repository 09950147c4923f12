package configlint

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// addressRules summarizes a list of "allow" and "deny" once for all blocks that inherit it.
type addressRules struct {
	hash         string // equal for lists with the same rules
	allows       bool
	denies       bool
	allowsOthers bool // it has "allow all"
	deniesOthers bool
	uselessAllow *config.AccessRule // the last "allow", if no later rule would deny its clients
	unreachable  *config.AccessRule // the first rule that contradicts an earlier one for all clients
}

func summarizeAddressRules(list []config.AccessRule) *addressRules {
	a := &addressRules{}
	hash := sha256.New()
	for i, r := range list {
		fmt.Fprintln(hash, r.Allow, r.All, r.Unix, r.Prefix, r.Condition.Value)
		isCatchAll := r.All || r.Prefix.Bits() == 0
		if r.Allow {
			a.allows = true
			a.allowsOthers = a.allowsOthers || isCatchAll
			a.uselessAllow = &list[i]
		} else {
			a.denies = true
			a.deniesOthers = a.deniesOthers || (isCatchAll && !a.allowsOthers)
		}
		if isCatchAll || (!r.Allow && mayOverlap(a.uselessAllow, r.Prefix)) {
			a.uselessAllow = nil
		}
		if r.All {
			if n := slices.IndexFunc(list[i:], func(later config.AccessRule) bool { return later.Allow != r.Allow }); n >= 0 {
				a.unreachable = &list[i+n]
			}
			break
		}
	}
	a.hash = string(hash.Sum(nil))
	return a
}

func mayOverlap(r *config.AccessRule, network netip.Prefix) bool {
	return r != nil && (!r.Prefix.IsValid() || !network.IsValid() || r.Prefix.Overlaps(network))
}

// accessCheck is the setting of one kind of access control.
type accessCheck struct {
	directive string
	value     string
	isOn      bool
}

// accessChecks returns the block's address rules, followed by its kinds of authentication.
func (b *block) accessChecks() [6]accessCheck {
	check := func(directive, value string) accessCheck {
		return accessCheck{directive: directive, value: value, isOn: value != "" && value != "off"}
	}
	basic := check("auth_basic", b.AuthBasic.Value)
	basic.value += "\n" + b.AuthBasicUserFile.Value
	basic.isOn = !b.AuthBasic.IsZero() && b.AuthBasic.Value != "off" // the realm may be empty
	jwt := check("auth_jwt", b.JWT.Realm.Value)
	jwt.isOn = !b.JWT.Realm.IsZero() && b.JWT.Realm.Value != "off"
	require := check("auth_require", "")
	if len(b.Require) > 0 {
		require = check("auth_require", fmt.Sprintf("%p", b.Require))
	}
	return [...]accessCheck{
		{directive: "deny", value: b.addresses.hash, isOn: b.addresses.denies},
		basic,
		jwt,
		check("auth_request", b.AuthRequest),
		check("auth_oidc", b.OIDC.Provider.Value),
		require,
	}
}

// ChecksAccess reports whether a location denies some addresses or authenticates clients.
func ChecksAccess(l *config.Location) bool {
	b := &block{Location: l, addresses: summarizeAddressRules(l.AccessRules)}
	return b.addresses.denies || b.authentication() != ""
}

// authentication returns a directive with which the block authenticates clients, or "".
func (b *block) authentication() string {
	checks := b.accessChecks()
	for _, c := range checks[1:] {
		if c.isOn {
			return c.directive
		}
	}
	return ""
}

// restriction returns a directive that keeps unknown clients out of the block, or "".
func (b *block) restriction() string {
	switch {
	case b.addresses.deniesOthers:
		return "deny"
	case b.SatisfyAny && b.addresses.allowsOthers:
		return ""
	}
	return b.authentication()
}

// ownAccessCheck returns a directive for access control that the block has not inherited, or "".
func (b *block) ownAccessCheck() string {
	inherited := b.parent.accessChecks()
	for i, c := range b.accessChecks() {
		if c.isOn && c != inherited[i] {
			return c.directive
		}
	}
	return ""
}

// fallsBackToAuthentication reports whether clients that match no address rule must authenticate instead.
func (b *block) fallsBackToAuthentication() bool { return b.SatisfyAny && b.authentication() != "" }

func checkAllowWithoutDeny(l *linter) {
	for _, b := range l.blocks {
		r := b.addresses.uselessAllow
		if r == nil || !b.getsRequests() || b.fallsBackToAuthentication() {
			continue
		}
		// A block that turns the authentication off is meant to be public.
		if b.addresses == b.parent.addresses && b.parent.fallsBackToAuthentication() {
			continue
		}
		l.report(b.scope, r.Pos, `"allow" without a final "deny all" keeps nobody out`, `add "deny all;" after the last rule`)
	}
}

func checkUnreachableAccessRule(l *linter) {
	for _, b := range l.blocks {
		switch r := b.addresses.unreachable; {
		case r == nil:
		case r.Allow:
			l.report(b.scope, r.Pos, `"allow" after "deny all" has no effect, because the first match decides`, `move it above "deny all;"`)
		default:
			l.report(b.scope, r.Pos, `"deny" after "allow all" has no effect, because the first match decides`, `remove "allow all;"`)
		}
	}
}

func checkAccessRulesDropped(l *linter) {
	for _, b := range l.blocks {
		a := b.addresses
		isBlocklist := a.denies && !a.deniesOthers && !a.allowsOthers
		if !isBlocklist || b.parent == nil || b.fallsBackToAuthentication() {
			continue
		}
		if b.parent.addresses.deniesOthers {
			l.report(b.scope, b.AccessRules[0].Pos, `these rules replace the outer ones with their "deny all", so all other clients get in`,
				`repeat the outer "allow" rules and "deny all;" after them`)
		}
	}
}

func checkSatisfyAnyAllowAll(l *linter) {
	for _, b := range l.blocks {
		admitsAll := b.SatisfyAny && b.addresses.allowsOthers && !b.addresses.denies
		if !admitsAll || b.parent == nil {
			continue
		}
		if name := b.ownAccessCheck(); name != "" {
			l.report(b.scope, b.Pos, fmt.Sprintf(`with "satisfy any" and "allow all", every client gets in without %q`, name),
				`allow only the trusted addresses, and end the rules with "deny all;"`)
		}
	}
}

func checkReturnBypassesAccess(l *linter) {
	for _, b := range l.blocks {
		r := b.returns
		if r == nil || r.Code >= 400 {
			continue
		}
		// A redirect or an empty response, as to a CORS preflight, is often meant to come before inherited checks.
		name := b.ownAccessCheck()
		if b.addresses.denies && b.addresses != b.parent.addresses { // even if it only repeats the outer rules
			name = "deny"
		}
		hasContent := r.Code < 300 && r.Text.Value != ""
		isInternal := b.isInternal() || b.parent.isInternal()
		if name == "" && hasContent && !isInternal {
			name = b.restriction()
		}
		if name == "" {
			continue
		}
		fix := `move it into "location @allowed", and write "try_files /nonexistent @allowed;" in its place`
		if b.Kind == config.MatchIfBlock {
			fix = `move the "if" into "location @allowed", and reach that with "try_files /nonexistent @allowed;"`
		}
		l.report(b.scope, r.Pos, fmt.Sprintf(`"return" runs before %q, so every client gets this response`, name), fix)
	}
}

func checkRealIPFromAnyone(l *linter) {
	indexOfCatchAll := oncePerList(func(list []config.RealIPSource) int {
		return slices.IndexFunc(list, func(s config.RealIPSource) bool { return s.Prefix.Bits() == 0 })
	})
	for _, b := range l.blocks {
		// Clients cannot use a port with the PROXY protocol, so such a port is usually private.
		if b.server == nil || b.server.Stream != nil || b.RealIP.Header == "proxy_protocol" {
			continue
		}
		if i := indexOfCatchAll(b.RealIP.From); i >= 0 {
			l.report(b.scope, b.RealIP.From[i].Pos, "every client can choose its address with the "+b.RealIP.Header+" header",
				`list only the networks of your proxies, as in "set_real_ip_from 10.0.0.0/8;"`)
		}
	}
}
