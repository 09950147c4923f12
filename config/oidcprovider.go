package config

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// OIDCProvider is an oidc_provider block: an OpenID Connect provider, and weir's registration as its client.
type OIDCProvider struct {
	Pos          Pos
	Name         string
	Issuer       string
	ConfigURL    string // URL of the provider's metadata
	ClientID     string
	ClientSecret string // empty for a public client

	Paths           map[OIDCEndpointKind]Text // the decoded paths that weir serves
	RedirectURI     string                    // a path or a URL
	PostLogoutURI   string                    // a path or a URL; optional
	LogoutTokenHint bool
	ExtraLogoutArgs string // a query string

	Scopes        []string
	ExtraAuthArgs string       // a query string
	PKCE          TriStateFlag // if unset, it follows the metadata
	UserInfo      bool

	CookieName      string
	SessionTimeout  time.Duration
	SessionLifetime time.Duration // since the login; 0 means no limit
	StoreSize       int64         // the most bytes that the sessions may take

	TrustedCertificate string // absolute path; empty for the system's root CAs
	CRL                string

	storeZone Text
}

// directiveSpecs returns the directives of an oidc_provider block by name.
func (p *OIDCProvider) directiveSpecs() map[string]directiveSpec {
	flag := func(field *bool) directiveSpec {
		return directiveSpec{allowedArgs: argsFlag, apply: flagSetter(func(*blockScope) *bool { return field })}
	}
	file := func(field *string) directiveSpec {
		return directiveSpec{allowedArgs: args1, apply: confFileSetter(func(*blockScope) (*string, *Pos) { return field, new(Pos) })}
	}
	return map[string]directiveSpec{
		"issuer":                  {allowedArgs: args1, apply: httpsURLSetter(&p.Issuer)},
		"config_url":              {allowedArgs: args1, apply: httpsURLSetter(&p.ConfigURL)},
		"client_id":               {allowedArgs: args1, apply: storedSecretSetter(&p.ClientID)},
		"client_secret":           {allowedArgs: args1, apply: storedSecretSetter(&p.ClientSecret)},
		"redirect_uri":            {allowedArgs: args1, apply: p.setEndpoint},
		"logout_uri":              {allowedArgs: args1, apply: p.setEndpoint},
		"frontchannel_logout_uri": {allowedArgs: args1, apply: p.setEndpoint},
		"backchannel_logout_uri":  {allowedArgs: args1, apply: p.setEndpoint},
		"post_logout_uri":         {allowedArgs: args1, apply: p.setPostLogoutURI},
		"logout_token_hint":       flag(&p.LogoutTokenHint),
		"extra_logout_args":       {allowedArgs: args1, apply: p.setExtraLogoutArgs},
		"scope":                   {allowedArgs: args1OrMore, apply: p.setScopes},
		"extra_auth_args":         {allowedArgs: args1, apply: p.setExtraAuthArgs},
		"pkce":                    {allowedArgs: argsFlag, apply: p.setPKCE},
		"userinfo":                flag(&p.UserInfo),
		"cookie_name":             {allowedArgs: args1, apply: p.setCookieName},
		"session_store":           {allowedArgs: args1, apply: textSetter(func(*blockScope) *Text { return &p.storeZone })},
		"session_timeout":         {allowedArgs: args1, apply: secondsSetter(func(*blockScope) *time.Duration { return &p.SessionTimeout })},
		"session_lifetime":        {allowedArgs: args1, apply: secondsSetter(func(*blockScope) *time.Duration { return &p.SessionLifetime })},
		"ssl_trusted_certificate": file(&p.TrustedCertificate),
		"ssl_crl":                 file(&p.CRL),
	}
}

// addOIDCProvider parses an oidc_provider block.
func addOIDCProvider(s *blockScope, d *Directive) error {
	const defaultCallback = "/oidc_callback"
	p := &OIDCProvider{
		Pos:            d.Pos,
		Name:           d.Args[0],
		Paths:          map[OIDCEndpointKind]Text{OIDCCallback: {Value: defaultCallback, Pos: d.Pos}},
		RedirectURI:    defaultCallback,
		Scopes:         []string{"openid"},
		CookieName:     "NGX_OIDC_SESSION",
		SessionTimeout: 8 * time.Hour,
		StoreSize:      8 << 20,
	}
	if findDeclared[OIDCProvider](s.builder, s.httpBlock, "oidc_provider", p.Name) != nil {
		return d.Pos.Errorf(`duplicate "oidc_provider" "%s"`, p.Name)
	}
	recordDeclaration(s.builder, s.httpBlock, "oidc_provider", p.Name, p)
	if err := s.applyBlockWithOwnSpecs(d, p.directiveSpecs()); err != nil {
		return err
	}
	switch {
	case p.Issuer == "":
		return d.Pos.Errorf(`no "issuer" is defined in "oidc_provider" "%s"`, p.Name)
	case p.ClientID == "":
		return d.Pos.Errorf(`no "client_id" is defined in "oidc_provider" "%s"`, p.Name)
	case p.SessionTimeout <= 0:
		return d.Pos.Errorf(`"session_timeout" of "oidc_provider" "%s" must not be 0`, p.Name)
	}
	p.ConfigURL = cmp.Or(p.ConfigURL, strings.TrimSuffix(p.Issuer, "/")+"/.well-known/openid-configuration")
	s.httpBlock.OIDCProviders = append(s.httpBlock.OIDCProviders, p)
	return nil
}

// storedSecretSetter returns a setter for a value that may come from "weir secret set".
func storedSecretSetter(field *string) directiveSetter {
	return func(s *blockScope, d *Directive) (err error) {
		*field, err = s.expandStoredSecrets(d, d.Args[0])
		return err
	}
}

// parseLiteralURL parses a URL or a path. It returns nil if arg is neither, or has a variable or a fragment.
func parseLiteralURL(arg string) *url.URL {
	u, err := url.Parse(arg)
	if err != nil || strings.ContainsAny(arg, "$# ") {
		return nil
	}
	isPath := strings.HasPrefix(arg, "/") && !strings.HasPrefix(arg, "//")
	if !isPath && !isHTTPURL(u) {
		return nil
	}
	return u
}

func httpsURLSetter(field *string) directiveSetter {
	return func(_ *blockScope, d *Directive) error {
		if u := parseLiteralURL(d.Args[0]); u == nil || u.Scheme != "https" {
			return d.Pos.Errorf(`invalid URL "%s" in "%s": expected https://HOST and a path, without variables`, d.Args[0], d.Name)
		}
		*field = d.Args[0]
		return nil
	}
}

// setEndpoint parses a directive that names an OIDCEndpointKind.
func (p *OIDCProvider) setEndpoint(_ *blockScope, d *Directive) error {
	u := parseLiteralURL(d.Args[0])
	if u == nil || u.Scheme == "http" || u.RawQuery != "" || !isNormalPath(u.Path) {
		return d.Pos.Errorf(`invalid value "%s" in "%s": expected a path or an HTTPS URL with a path, without a query or variables`, d.Args[0], d.Name)
	}
	kind := OIDCEndpointKind(d.Name)
	p.Paths[kind] = Text{Value: u.Path, Pos: d.Pos}
	if kind == OIDCCallback {
		p.RedirectURI = d.Args[0]
	}
	return nil
}

// isNormalPath reports whether a request can have the path after normalization, and the path is not the root.
func isNormalPath(name string) bool { return path.Clean(name) == strings.TrimSuffix(name, "/") }

func (p *OIDCProvider) setPostLogoutURI(_ *blockScope, d *Directive) error {
	if parseLiteralURL(d.Args[0]) == nil {
		return d.Pos.Errorf(`invalid value "%s" in "%s": expected a path or a URL, without variables`, d.Args[0], d.Name)
	}
	p.PostLogoutURI = d.Args[0]
	return nil
}

// setScopes adds scopes to "openid". One argument may hold several.
func (p *OIDCProvider) setScopes(_ *blockScope, d *Directive) error {
	for _, scope := range ascii.Fields(strings.Join(d.Args, " ")) {
		if !slices.Contains(p.Scopes, scope) {
			p.Scopes = append(p.Scopes, scope)
		}
	}
	return nil
}

func parseLiteralQuery(d *Directive) (url.Values, error) {
	args, err := url.ParseQuery(d.Args[0])
	if err != nil || hasVars(d.Args[0]) {
		return nil, d.Pos.Errorf(`invalid value "%s" in "%s": expected a query string such as "prompt=consent", without variables`, d.Args[0], d.Name)
	}
	return args, nil
}

func (p *OIDCProvider) setExtraLogoutArgs(_ *blockScope, d *Directive) error {
	args, err := parseLiteralQuery(d)
	p.ExtraLogoutArgs = args.Encode()
	return err
}

func (p *OIDCProvider) setExtraAuthArgs(_ *blockScope, d *Directive) error {
	args, err := parseLiteralQuery(d)
	if err != nil {
		return err
	}
	for _, name := range []string{"client_id", "code_challenge", "code_challenge_method", "nonce", "redirect_uri", "response_type", "scope", "state"} {
		if args.Has(name) {
			return d.Pos.Errorf(`"%s" cannot set "%s", which weir sends itself`, d.Name, name)
		}
	}
	if mode := args.Get("response_mode"); mode != "" && mode != "query" {
		return d.Pos.Errorf(`"response_mode=%s" is not supported: the provider must return its response in the query`, mode)
	}
	p.ExtraAuthArgs = args.Encode()
	return nil
}

func (p *OIDCProvider) setPKCE(_ *blockScope, d *Directive) error {
	on, err := parseOnOff(d)
	p.PKCE = FlagOff
	if on {
		p.PKCE = FlagOn
	}
	return err
}

func (p *OIDCProvider) setCookieName(_ *blockScope, d *Directive) error {
	isInvalid := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`$()<>@,;:\"/[]?={}`, c) }
	if d.Args[0] == "" || strings.ContainsFunc(d.Args[0], isInvalid) {
		return d.Pos.Errorf(`invalid cookie name "%s"`, d.Args[0])
	}
	p.CookieName = d.Args[0]
	return nil
}
