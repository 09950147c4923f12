package oidc

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

const (
	attemptLifetime = 15 * time.Minute
	// The cookies of a browser's attempts are limited, so that they leave room for others in a request header of 8 KB.
	maxAttemptCookies     = 8
	maxAttemptCookieBytes = 4096
	maxReturnURILen       = 2048
	// Requests that are sent at once do not see each other's cookies, and so cannot apply those limits. A longer URI than this
	// therefore goes into one of two cookies with fixed names, and one above maxSecondReturnURILen always into the first.
	maxInlineReturnURILen = 128
	maxSecondReturnURILen = 1024
)

// attempt is a login that has not reached its callback. It is kept in a cookie of its own, which is encrypted with the state
// parameter. A client can thus make up an attempt, but not one that matches the nonce or the PKCE challenge of someone else's.
type attempt struct {
	Seed      string `json:"s"`
	Expires   int64  `json:"e"` // in Unix seconds
	UsesPKCE  bool   `json:"p"`
	ReturnURI string `json:"-"` // follows the JSON, which would enlarge it by escaping
}

func newAttempt(uri string) *attempt {
	seed := newSecret()
	if len(uri) > maxReturnURILen {
		uri, _, _ = strings.Cut(uri, "?")
	}
	return &attempt{Seed: string(seed[:]), Expires: time.Now().Add(attemptLifetime).Unix(), ReturnURI: localURI(uri)}
}

func (a *attempt) nonce() string        { return hashText("nonce " + a.Seed) }
func (a *attempt) codeVerifier() string { return hashText("code verifier " + a.Seed) }

// localURI returns uri if it is safe as a redirect to this site, and otherwise "/". Browsers take "//host" and "/\host" for
// another site.
func localURI(uri string) string {
	isLocal := strings.HasPrefix(uri, "/") && !strings.HasPrefix(uri, "//") && !strings.HasPrefix(uri, `/\`)
	hasControl := strings.ContainsFunc(uri, func(c rune) bool { return c <= ' ' || c == 0x7f })
	if !isLocal || hasControl || len(uri) > maxReturnURILen {
		return "/"
	}
	return uri
}

// What follows the name of the session cookie in those of a login.
const attemptCookieInfix, returnCookieInfix = "_LOGIN_", "_RETURN_"

func (p *Provider) attemptCookiePrefix() string { return p.conf.CookieName + attemptCookieInfix }

func (p *Provider) attemptCookieName(state secret) string {
	return p.attemptCookiePrefix() + state.deriveText("cookie name")[:10]
}

// setAttemptCookie stores an attempt, and deletes the oldest ones beyond the limits.
func (p *Provider) setAttemptCookie(r *request.Request, state secret, a *attempt) {
	if len(a.ReturnURI) > maxInlineReturnURILen {
		p.moveLongReturnURI(r, state, a)
	}
	name := p.attemptCookieName(state)
	value := base64.RawURLEncoding.EncodeToString(state.seal("attempt "+p.keyPrefix, a.encode()))
	if !p.burst.admit(r, len(name)+len(value)) {
		name = p.nextSharedCookieName(r)
	}
	count := 1
	size := len(name) + len(value)
	for _, cookie := range slices.Backward(p.attemptCookies(r)) { // browsers send the oldest first
		count++
		size += len(cookie)
		if count > maxAttemptCookies || size > maxAttemptCookieBytes {
			oldName, _, _ := strings.Cut(cookie, "=")
			p.deleteCookie(r, oldName)
		}
	}
	p.setCookie(r, name, value, attemptLifetime)
}

// returnCookieNames returns the names of the cookies for long URIs.
func (p *Provider) returnCookieNames() [2]string {
	return [2]string{p.conf.CookieName + returnCookieInfix + "1", p.conf.CookieName + returnCookieInfix + "2"}
}

// moveLongReturnURI puts the URI of an attempt into a cookie of its own. If another login takes that over, this one returns to the path.
func (p *Provider) moveLongReturnURI(r *request.Request, state secret, a *attempt) {
	names := p.returnCookieNames()
	name := names[0]
	if _, isTaken := r.Cookie(name); isTaken && len(a.ReturnURI) <= maxSecondReturnURILen {
		name = names[1]
	}
	p.setCookie(r, name, base64.RawURLEncoding.EncodeToString(state.seal("return URI", []byte(a.ReturnURI))), attemptLifetime)
	a.ReturnURI, _, _ = strings.Cut(a.ReturnURI, "?")
	if len(a.ReturnURI) > maxInlineReturnURILen {
		a.ReturnURI = "/"
	}
}

// takeLongReturnURI reverses moveLongReturnURI, if the browser still has the cookie.
func (p *Provider) takeLongReturnURI(r *request.Request, state secret, a *attempt) {
	for _, name := range p.returnCookieNames() {
		if uri := openCookie(r, name, state, "return URI"); uri != nil {
			a.ReturnURI = localURI(string(uri))
			p.deleteCookie(r, name)
		}
	}
}

// openCookie decrypts a cookie. It returns nil if that fails.
func openCookie(r *request.Request, name string, key secret, purpose string) []byte {
	text, _ := r.Cookie(name)
	sealed, _ := base64.RawURLEncoding.AppendDecode(nil, text) // invalid text fails to open
	return key.open(purpose, sealed)
}

// OwnsCookie reports whether a cookie is that of a session or a login.
func (p *Provider) OwnsCookie(name []byte) bool {
	own := p.conf.CookieName
	if len(name) < len(own) || !request.EqualFold(name[:len(own)], own) {
		return false
	}
	rest := name[len(own):]
	return len(rest) == 0 || bytes.HasPrefix(rest, []byte(attemptCookieInfix)) || bytes.HasPrefix(rest, []byte(returnCookieInfix))
}

// attemptCookies returns the request's cookies of attempts as NAME=VALUE.
func (p *Provider) attemptCookies(r *request.Request) (list []string) {
	prefix := []byte(p.attemptCookiePrefix())
	for i := range r.Header.Fields {
		if f := &r.Header.Fields[i]; f.ID == request.HeaderCookie {
			for cookie := range bytes.SplitSeq(r.Header.Value(f), []byte(";")) {
				cookie = bytes.Trim(cookie, " ")
				if bytes.HasPrefix(cookie, prefix) {
					list = append(list, string(cookie))
				}
			}
		}
	}
	return list
}

// takeAttempt returns the unexpired attempt that has the given state, or nil. It deletes the cookies of that attempt.
func (p *Provider) takeAttempt(r *request.Request, state secret) *attempt {
	names := []string{p.attemptCookieName(state)}
	for i := range uint32(numSharedCookieNames) {
		names = append(names, p.sharedCookieName(i))
	}
	for _, name := range names {
		a := decodeAttempt(openCookie(r, name, state, "attempt "+p.keyPrefix))
		if a != nil && time.Now().Unix() < a.Expires {
			p.deleteCookie(r, name)
			p.takeLongReturnURI(r, state, a)
			return a
		}
	}
	return nil
}

func (a *attempt) encode() []byte {
	text, _ := json.Marshal(a) // cannot fail for these fields
	return append(append(text, '\n'), a.ReturnURI...)
}

func decodeAttempt(text []byte) *attempt {
	object, uri, _ := bytes.Cut(text, []byte("\n"))
	a := &attempt{ReturnURI: localURI(string(uri))}
	if json.Unmarshal(object, a) != nil {
		return nil
	}
	return a
}
