package config

// SecureLink holds the settings behind $secure_link.
type SecureLink struct {
	Link   Text   // hash and expiry time supplied by the request
	MD5    Text   // the expression to hash
	Secret string // legacy mode, with the hash in the path; the other fields are then empty
}

func secureLinkDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "secure_link", contexts: inHTTPAll, args: args1, set: setSecureLink},
		{name: "secure_link_md5", contexts: inHTTPAll, args: args1, set: setSecureLink},
		{name: "secure_link_secret", contexts: inHTTPAll, args: args1, set: setSecureLink},
	}
}

// setSecureLink handles all three directives. Directives of one mode override inherited settings of the other.
func setSecureLink(s *scope, d *Directive) error {
	l := &s.settings.SecureLink
	if s.seen["secure_link_secret"] && (s.seen["secure_link"] || s.seen["secure_link_md5"]) {
		return d.Pos.Errorf(`"secure_link_secret" cannot be mixed with "secure_link" and "secure_link_md5"`)
	}
	switch d.Name {
	case "secure_link_secret":
		*l = SecureLink{Secret: d.Args[0]}
	case "secure_link":
		l.Link, l.Secret = d.text(0), ""
	default:
		l.MD5, l.Secret = d.text(0), ""
	}
	return nil
}
