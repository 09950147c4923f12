package config

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// AuthOIDC is an auth_oidc directive.
type AuthOIDC struct {
	Provider Text // name of an oidc_provider, which may contain variables; zero if the directive is absent or "off"
	Redirect OIDCRedirect
}

// OIDCRedirect says which requests without a session are redirected to the provider. The others get 401.
type OIDCRedirect uint8

// Values of the redirect parameter of auth_oidc.
const (
	OIDCRedirectAuto OIDCRedirect = iota // all but those of scripts, WebSockets and API clients
	OIDCRedirectOn
	OIDCRedirectOff
)

// OIDCEndpointKind is the purpose of a path that weir serves for a provider. Its value is the directive that sets the path.
type OIDCEndpointKind string

// The kinds of endpoints.
const (
	OIDCCallback           OIDCEndpointKind = "redirect_uri"
	OIDCLogout             OIDCEndpointKind = "logout_uri"
	OIDCFrontChannelLogout OIDCEndpointKind = "frontchannel_logout_uri"
	OIDCBackChannelLogout  OIDCEndpointKind = "backchannel_logout_uri"
)

// OIDCEndpoint is the content handler of a location that completes logins or logouts.
type OIDCEndpoint struct {
	Kind      OIDCEndpointKind
	Providers []string // names of the server's providers that have this path
}

// oidcBuildState collects what resolveOIDC needs.
type oidcBuildState struct {
	uses           []Text // the provider of each auth_oidc other than "off"
	providerErrors []error
}

func oidcDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "auth_oidc", allowedContexts: inHTTPServerLocation | InLimitExcept, allowedArgs: args1 | args2, apply: setAuthOIDC},
		{
			name:            "oidc_provider",
			allowedContexts: InHTTP,
			allowedArgs:     args1 | argsBlock,
			repeatable:      true,
			secretsInBlock:  secretFinders{"client_secret": secretFrom(0)},
			apply: func(s *blockScope, d *Directive) error {
				if err := addOIDCProvider(s, d); err != nil {
					s.oidc.providerErrors = append(s.oidc.providerErrors, err)
				}
				return nil
			},
		},
	}
}

// setAuthOIDC parses "auth_oidc name [redirect=auto|on|off]" and "auth_oidc off".
func setAuthOIDC(s *blockScope, d *Directive) error {
	auth := &s.settings.OIDC
	*auth = AuthOIDC{}
	isOff := ascii.EqualFold(d.Args[0], "off")
	if len(d.Args) == 2 {
		value, isRedirect := strings.CutPrefix(d.Args[1], "redirect=")
		redirect, isValid := lookupKeyword([]keywordValue[OIDCRedirect]{{"auto", OIDCRedirectAuto}, {"on", OIDCRedirectOn}, {"off", OIDCRedirectOff}}, value)
		if isOff || !isRedirect || !isValid {
			return invalidParam(d, d.Args[1])
		}
		auth.Redirect = redirect
	}
	if !isOff {
		auth.Provider = d.argText(0)
		s.oidc.uses = append(s.oidc.uses, auth.Provider)
	}
	return nil
}

// resolveOIDC checks the references to and from providers, and gives each server the endpoints of its providers. Without
// auth_oidc, providers have no effect and their errors are warnings, because released versions ignore such blocks.
func (b *builder) resolveOIDC() {
	h := b.cfg.HTTP
	if len(b.oidc.uses) == 0 {
		h.OIDCProviders = nil
		for _, err := range b.oidc.providerErrors {
			e, _ := errors.AsType[*Error](err)
			b.warn(Pos{File: e.File, Line: e.Line}, e.Msg, `the provider is ignored, because there is no "auth_oidc"`)
		}
		return
	}
	for _, err := range b.oidc.providerErrors {
		b.addError(err)
	}
	for _, name := range b.oidc.uses {
		if !hasVars(name.Value) && findDeclared[OIDCProvider](b, h, "oidc_provider", name.Value) == nil {
			b.addError(name.Pos.Errorf(`unknown "oidc_provider" "%s"`, name.Value))
		}
	}
	for _, p := range h.OIDCProviders {
		b.addError(b.resolveSessionStore(p))
	}
	personal := findPersonalVariables(h)
	for _, srv := range h.Servers {
		b.addError(addOIDCEndpoints(srv, h.OIDCProviders))
		b.warnIfUsersShareCache(srv, personal)
	}
}

// resolveSessionStore takes the size of a provider's store from its keyval_zone. The sessions are not entries of that zone, so
// that the key-value API cannot show them.
func (b *builder) resolveSessionStore(p *OIDCProvider) error {
	name := p.storeZone
	if name.IsZero() {
		return nil
	}
	zone := findDeclared[KeyvalZone](b, b.cfg.HTTP, "keyval_zone", name.Value)
	if zone == nil {
		return name.Pos.Errorf(`zero size shared memory zone "%s": no "keyval_zone" declares it`, name.Value)
	}
	p.StoreSize = zone.Size
	if zone.State != "" && b.cfg.Data == "" {
		b.cfg.Data = b.defaultDataDir(filepath.Dir(zone.State))
		b.cfg.DataIsDefault = true
	}
	return nil
}

// addOIDCEndpoints makes exact locations serve the callback and logout paths of the providers that a server uses. A location is
// added unless the server has one, so that no other location can redirect a callback and thereby start another login.
func addOIDCEndpoints(srv *Server, providers []*OIDCProvider) error {
	locations := appendWithDescendants(nil, srv.Locations...)
	endpoints := map[string]*OIDCEndpoint{}
	for _, p := range providers {
		usesProvider := func(l *Location) bool { return l.OIDC.Provider.Value == p.Name || hasVars(l.OIDC.Provider.Value) }
		if !usesProvider(srv.DefaultLocation()) && !slices.ContainsFunc(locations, usesProvider) {
			continue
		}
		for _, kind := range []OIDCEndpointKind{OIDCCallback, OIDCLogout, OIDCFrontChannelLogout, OIDCBackChannelLogout} {
			path, ok := p.Paths[kind]
			if !ok {
				continue
			}
			if endpoints[path.Value] == nil {
				endpoints[path.Value] = &OIDCEndpoint{Kind: kind}
				for _, l := range appendWithDescendants(nil, exactLocation(srv, locations, path)) {
					l.OIDCEndpoint = endpoints[path.Value]
				}
			}
			endpoint := endpoints[path.Value]
			if endpoint.Kind != kind {
				return path.Pos.Errorf(`"%s" and "%s" have the same path "%s"`, endpoint.Kind, kind, path.Value)
			}
			endpoint.Providers = append(endpoint.Providers, p.Name)
		}
	}
	return nil
}

// exactLocation returns the one of a server's locations that matches exactly path, or adds one with the server's settings.
func exactLocation(srv *Server, locations []*Location, path Text) *Location {
	if i := slices.IndexFunc(locations, func(l *Location) bool { return l.Kind == MatchExact && l.Pattern == path.Value }); i >= 0 {
		return locations[i]
	}
	l := &Location{Pos: path.Pos, Kind: MatchExact, Pattern: path.Value, Settings: srv.Settings, ProtocolSettings: srv.ProtocolSettings}
	srv.Locations = append(srv.Locations, l)
	return l
}
