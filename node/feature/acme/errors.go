package acme

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
)

// storeError is a failure to read or write the replicated store. It ends an issuance attempt without counting as a
// failure of the ACME order.
type storeError struct{ error }

// Unwrap returns the cause.
func (e storeError) Unwrap() error { return e.error }

func isStoreError(err error) bool { return errors.As(err, new(storeError)) }

// issuanceFailure is why an attempt with one issuer failed.
type issuanceFailure struct {
	text             string    // the cause and, if known, the fix
	transient        bool      // the CA did not reject the order, so it can continue later
	rateLimitedUntil time.Time // when the CA's rate limit ends; zero if the attempt was not rate-limited
	names            []string  // the names that have caused it, if it concerns particular ones

	someNodesCannotAnswer bool // a validation failed, but may succeed when the CA connects to another node
}

// Error implements error.
func (f *issuanceFailure) Error() string { return f.text }

// causedBy adds a name to those that have caused f, and returns f.
func (f *issuanceFailure) causedBy(name string) *issuanceFailure {
	f.names = append(f.names, name)
	return f
}

// combineFailures returns one failure for those of an issuer and its fallback. It has the names of the first that has any.
func combineFailures(failures []*issuanceFailure) *issuanceFailure {
	all := *failures[0]
	for _, f := range failures[1:] {
		all.text += ". " + f.text
		all.transient = all.transient && f.transient
		all.someNodesCannotAnswer = all.someNodesCannotAnswer || f.someNodesCannotAnswer
		all.rateLimitedUntil = earlier(all.rateLimitedUntil, f.rateLimitedUntil)
		if len(all.names) == 0 {
			all.names = f.names
		}
	}
	return &all
}

// hostName matches what may be a DNS name or an IP address in a message, without the punctuation after it.
var hostName = regexp.MustCompile(`[\w*:][\w.:-]*\w`)

// namesInProblem returns those of the names for which the CA has refused a request. RFC 8555, 6.7.1, has subproblems for that, but
// CAs often mention a single name only in the text.
func namesInProblem(err error, names []string) []string {
	problem, _ := errors.AsType[acme.Problem](err)
	var mentioned []string
	for _, sub := range problem.Subproblems {
		mentioned = append(mentioned, sub.Identifier.Value)
	}
	switch problem.Type {
	case acme.ProblemTypeRejectedIdentifier, acme.ProblemTypeUnsupportedIdentifier, acme.ProblemTypeCAA, acme.ProblemTypeRateLimited:
		if len(mentioned) == 0 {
			mentioned = hostName.FindAllString(problem.Detail, -1)
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(mentioned, name) })
}

func nonTransientErrorf(format string, args ...any) *issuanceFailure {
	return &issuanceFailure{text: fmt.Sprintf(format, args...)}
}

func transientErrorf(format string, args ...any) *issuanceFailure {
	return &issuanceFailure{text: fmt.Sprintf(format, args...), transient: true}
}

// problemType returns the type of the CA's problem document in err, or "".
func problemType(err error) string {
	problem, _ := errors.AsType[acme.Problem](err)
	return problem.Type
}

// problemText returns the details of a problem document, without its status and URLs.
func problemText(p *acme.Problem) string {
	text := p.Detail
	for i := range p.Subproblems {
		text += "; " + p.Subproblems[i].Detail
	}
	return fmt.Sprintf("%s (%s)", text, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace))
}

// isRateLimit reports whether the last request has failed with err because of a rate limit.
func (t *caTransport) isRateLimit(err error) bool {
	return problemType(err) == acme.ProblemTypeRateLimited || t.lastStatus == http.StatusTooManyRequests
}

// classify converts an error from a request to the CA into an issuanceFailure, which gives its cause and whether it is
// transient.
func (t *caTransport) classify(err error, now time.Time) *issuanceFailure {
	if f, ok := errors.AsType[*issuanceFailure](err); ok {
		return f
	}
	text := err.Error()
	problem, isProblem := errors.AsType[acme.Problem](err)
	if isProblem {
		text = problemText(&problem)
	}
	text = sanitizeForLog(text)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	netErr, isNetErr := errors.AsType[net.Error](err)
	switch {
	case t.isRateLimit(err):
		f := transientErrorf("the CA's rate limit is exceeded: %s; weir waits as long as the CA requests", text)
		f.rateLimitedUntil = now.Add(max(t.retryAfter, time.Second))
		return f
	case t.lastStatus >= 500 || problem.Type == acme.ProblemTypeBadNonce:
		f := transientErrorf("the CA is unavailable: %s; check its status page", text)
		if t.retryAfter > 0 {
			f.rateLimitedUntil = now.Add(min(t.retryAfter, maxOutageRetryAfter))
		}
		return f
	case isProblem:
		return nonTransientErrorf("the CA rejected the request: %s%s", text, hintForProblemType(problem.Type))
	case isInvalid && invalid.Reason == x509.Expired:
		return transientErrorf("cannot verify the CA's TLS certificate: %s; check this node's clock", text)
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.HostnameError)):
		return transientErrorf(`cannot verify the CA's TLS certificate: %s; `+
			`check "uri" and "ssl_trusted_certificate", or install the system's CA certificates`, text)
	case errors.Is(err, context.DeadlineExceeded), isNetErr && netErr.Timeout():
		return transientErrorf("the CA did not respond in time: %s; check its status page and outbound HTTPS from this node", text)
	case isNetErr:
		return transientErrorf(`cannot reach the CA: %s; check "uri", DNS and outbound HTTPS from this node`, text)
	}
	return nonTransientErrorf("unexpected response from the CA: %s", text)
}

func hintForProblemType(problemType string) string {
	switch problemType {
	case acme.ProblemTypeRejectedIdentifier, acme.ProblemTypeUnsupportedIdentifier:
		return `; remove that name from "server_name", or list the others in "acme_certificate"`
	case acme.ProblemTypeInvalidContact, acme.ProblemTypeUnsupportedContact:
		return "; correct the contact address"
	case acme.ProblemTypeBadCSR, acme.ProblemTypeBadPublicKey:
		return `; try another "key=" in "acme_certificate"`
	}
	return ""
}

// authorizationFailure describes an authorization that has ended without being valid.
func authorizationFailure(authz *acme.Authorization) *issuanceFailure {
	name := sanitizeForLog(authz.IdentifierValue())
	for i := range authz.Challenges {
		if c := &authz.Challenges[i]; c.Error != nil {
			return challengeFailure(name, c)
		}
	}
	return nonTransientErrorf("the CA's authorization for %s has status %s", name, sanitizeForLog(authz.Status)).causedBy(name)
}

// challengeFailure describes why the CA could not validate a challenge.
func challengeFailure(name string, c *acme.Challenge) *issuanceFailure {
	reason := "the CA gives no reason"
	var problemType string
	if c.Error != nil {
		reason = sanitizeForLog(problemText(c.Error))
		problemType = c.Error.Type
	}
	hint := validationHint(c.Type, problemType, name)
	return nonTransientErrorf("%s validation of %s failed: %s; %s", sanitizeForLog(c.Type), name, reason, hint).causedBy(name)
}

func validationHint(challengeType, problemType, name string) string {
	port := 80
	if challengeType == config.ChallengeTLSALPN01 {
		port = 443
	}
	switch {
	case problemType == acme.ProblemTypeCAA:
		return "allow this CA in the domain's CAA records"
	case challengeType == config.ChallengeDNSPersist01:
		return `create the TXT record that "weir cert dns-record" prints`
	case challengeType == config.ChallengeDNS01:
		return fmt.Sprintf(`check that %s%s is delegated to the cluster's "dns" zone, or is in a zone of the issuer's DNS provider`,
			dnsChallengePrefix, strings.TrimPrefix(name, "*."))
	case problemType == acme.ProblemTypeDNS:
		return fmt.Sprintf("create an A or AAAA record that points %s to weir", name)
	case problemType == acme.ProblemTypeConnection:
		return fmt.Sprintf("check that %s points to weir and that port %d is open to the Internet", name, port)
	}
	return fmt.Sprintf("check that all A and AAAA records of %s point to weir, and that no other server answers on port %d", name, port)
}

// link matches a URL with which a CA may end a long message, such as the one that unpauses an account.
var link = regexp.MustCompile(`https://\S+`)

// sanitizeForLog shortens text from the CA and replaces its control characters, for logs and terminals. It keeps the first link whole.
func sanitizeForLog(text string) string {
	const maxTextLen, maxLinkLen = 600, 4000
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
	short := fmt.Sprintf("%.*s", maxTextLen, text)
	at := link.FindStringIndex(text)
	switch {
	case at == nil || at[1] <= len(short) || at[1]-at[0] > maxLinkLen:
		return short
	case at[0] <= len(short):
		return text[:at[1]]
	}
	return short + " ... " + text[at[0]:at[1]]
}

// concernsOnlyNames reports whether a CA's message is about one of the names or its domain, rather than about the account. RFC 8555
// has one problem type for all rate limits.
func concernsOnlyNames(message string, names []string) bool {
	for _, name := range names {
		for ; strings.Contains(name, "."); _, name, _ = strings.Cut(name, ".") {
			if strings.Contains(message, name) {
				return true
			}
		}
	}
	return strings.Contains(message, "exact set")
}
