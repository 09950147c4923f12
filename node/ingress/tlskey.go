package ingress

import (
	"encoding/base64"
	"errors"
)

func tlsKeys() []setting {
	return []setting{
		{name: "ssl-protocols", syntax: tlsVersions, defaultValue: "TLSv1.2 TLSv1.3", directive: "ssl_protocols", summary: "The versions of TLS"},
		{
			name: "ssl-ecdh-curve", syntax: matching(`[\w:-]+`, "a list of curves, separated by colons"), directive: "ssl_ecdh_curve",
			summary: "The curves for the key exchange", difference: "their order has no effect",
		},
		{name: "ssl-reject-handshake", syntax: boolean, summary: "Refuses TLS for names that are no host"},
		{
			name: "ssl-session-cache", syntax: flagAsOnOff, summary: "`false` resumes no sessions, unless `ssl-session-tickets` is `true`",
			difference: resumesWithTickets,
		},
		{name: "ssl-session-tickets", syntax: flagAsOnOff, summary: "`false` resumes no sessions", difference: resumesWithTickets},
		{name: "ssl-session-ticket-key", syntax: ticketKey, summary: "48 or 80 bytes in base64, with which all replicas encrypt tickets"},
		{
			name: "ssl-session-timeout", syntax: timeSpan, defaultValue: "10m", directive: "ssl_session_timeout",
			summary: "How long a session can be resumed",
		},
		{
			name: "enable-ocsp", syntax: flagAsOnOff, directive: "ssl_stapling",
			summary: "Staples OCSP responses, except from loopback, link-local and metadata addresses",
		},
	}
}

const resumesWithTickets = "weir resumes sessions only with tickets"

func ticketKey(text string) (string, error) {
	if key, err := base64.StdEncoding.DecodeString(text); err != nil || (len(key) != 48 && len(key) != 80) {
		return "", errors.New("it must be 48 or 80 bytes in base64")
	}
	return text, nil
}

func (s *settings) tlsDirectives() directives {
	list := one(s.values["ssl-ciphers"].pos, "ssl_ciphers", s.values["ssl-ciphers"].text)
	if v := s.values.first("ssl-session-tickets", "ssl-session-cache"); v.isSet() {
		list.add(v.pos, "ssl_session_tickets", v.text)
	}
	if v := s.values["ssl-session-ticket-key"]; v.isSet() {
		const name = "tickets.key"
		s.keyFiles[name], _ = base64.StdEncoding.DecodeString(v.text) // ticketKey has checked it
		list.add(v.pos, "ssl_session_ticket_key", name)
	}
	return list
}
