package oidc

import (
	"bytes"
	"encoding/base64"
	"net/url"
	"strings"
	"testing"
)

func FuzzClaims(f *testing.F) {
	f.Add(`{"sub":"a","aud":["b"],"exp":1e400,"events":{"x":null},"name":"a\r\nb","Name":[1,"\u0000",{}]}`, `{"email":"a@b","email_verified":false}`)
	f.Add(`null`, `[]`)
	f.Fuzz(func(t *testing.T, idClaims, userInfo string) {
		_, _ = parseClaims([]byte(idClaims))
		table := newVariableTable(&session{IDToken: "e30." + base64.RawURLEncoding.EncodeToString([]byte(idClaims)) + ".", UserInfo: userInfo})
		for _, name := range []string{claimVariablePrefix + "name", claimVariablePrefix + "sub", userNameEntry, "absent"} {
			if value, _ := table.find(name); bytes.ContainsAny(value, "\r\n\x00") {
				t.Errorf("%s is %q", name, value)
			}
		}
	})
}

func FuzzMetadata(f *testing.F) {
	f.Add("\ufeff" + `{"issuer":"i","authorization_endpoint":"https://a/?b","token_endpoint":"https://a","jwks_uri":"https://a"}`)
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := parseMetadata([]byte(text), "i"); err == nil && strings.ContainsAny(m.AuthorizationEndpoint+m.EndSessionEndpoint, "\r\n ") {
			t.Errorf("accepted %+v", m)
		}
	})
}

// FuzzAttempt checks the return URI, which a client can choose.
func FuzzAttempt(f *testing.F) {
	for _, uri := range []string{"/a?b=//c", "//host", `/\host`, "/\t/host", "https://host", "/a\r\nSet-Cookie: b"} {
		f.Add("{}\n" + uri)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a := decodeAttempt([]byte(text))
		if a == nil {
			return
		}
		u, err := url.Parse(strings.ReplaceAll(a.ReturnURI, `\`, "/"))
		if (err == nil && u.Host+u.Scheme != "") || a.ReturnURI[0] != '/' || strings.ContainsAny(a.ReturnURI, "\r\n\t") {
			t.Errorf("returns to %q", a.ReturnURI)
		}
	})
}
