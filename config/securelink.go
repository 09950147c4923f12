package config

// SecureLink holds the settings behind $secure_link.
type SecureLink struct {
	Link   Text   // secure_link: the hash and expiry time supplied by the request
	MD5    Text   // secure_link_md5: the expression to hash
	Secret string // secure_link_secret, the legacy mode with the hash in the path; excludes Link and MD5
}

func secureLinkDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("secure_link", args1, setSecureLink),
		httpDirectiveSpec("secure_link_md5", args1, setSecureLink).withSecret(secretFrom(0)),
		httpDirectiveSpec("secure_link_secret", args1, setSecureLink).withSecret(secretFrom(0)),
	}
}

// setSecureLink handles secure_link, secure_link_md5 and secure_link_secret. The first two clear an inherited secret,
// and secure_link_secret clears the other two.
func setSecureLink(s *blockScope, d *Directive) (err error) {
	l := &s.settings.SecureLink
	if s.seenDirectives["secure_link_secret"] && (s.seenDirectives["secure_link"] || s.seenDirectives["secure_link_md5"]) {
		return d.Pos.Errorf(`"secure_link_secret" cannot be mixed with "secure_link" and "secure_link_md5"`)
	}
	switch d.Name {
	case "secure_link_secret":
		*l = SecureLink{Secret: d.Args[0]}
		if storedSecretReference.FindString(l.Secret) == l.Secret { // in a longer word, a dollar sign is part of the secret
			l.Secret, err = s.expandStoredSecrets(d, l.Secret)
		}
	case "secure_link":
		l.Link = d.argText(0)
		l.Secret = ""
	default:
		l.MD5 = d.argText(0)
		l.Secret = ""
	}
	return err
}
