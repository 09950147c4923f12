package lb

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
)

// answerACMEChallenges makes every server answer open HTTP-01 challenges before its rewrites and access rules. Other
// tokens are routed as usual, so that another ACME client keeps working.
func (c *compiler) answerACMEChallenges(servers []*site.Server) {
	responseTo := c.b.options.ACMEChallengeResponse
	if responseTo == nil || !c.g.conf.UsesChallenge(config.ChallengeHTTP01) {
		return
	}
	for _, s := range servers {
		s.Script = route.PrependRespondStep(s.Script, func(r *request.Request) []byte {
			if token, ok := bytes.CutPrefix(r.Path, []byte("/.well-known/acme-challenge/")); ok {
				return responseTo(token)
			}
			return nil
		})
	}
}

// AddACMEVariables adds $acme_certificate and $acme_certificate_key. Both hold "managed:ID", the name of the server's
// certificate, once it is issued. Where they are direct arguments of ssl_certificate or ssl_certificate_key, package
// config has already replaced them with that name.
func AddACMEVariables(t *variable.Table, managed *tlsconfig.ManagedStore) {
	get := func(s variable.Source) ([]byte, bool) {
		l, ok := s.(*request.Request).Location.(*site.Location)
		if !ok || managed.Certificate(l.ACMECertificateID) == nil {
			return nil, false
		}
		return s.Arena().CommitScratch(append(append(s.Arena().Scratch(), config.ManagedCertPrefix...), l.ACMECertificateID...)), true
	}
	t.Add(variable.Variable{Name: "acme_certificate", Get: get})
	t.Add(variable.Variable{Name: "acme_certificate_key", Get: get})
}
