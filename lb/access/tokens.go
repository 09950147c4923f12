package access

import (
	"bytes"
	"encoding/json"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/token"
	"github.com/weir-lb/weir/lb/variable"
)

// Tokens are the variables that tell what tokens say, and the settings of
// auth_jwt by location. They are filled while a configuration is compiled; from
// then on nothing changes them.
//
// A variable may be read before its token is verified: by limit_req, by `set`, or
// for the name of the key file. It then describes the token of the current location,
// which need not be the one that is verified later. So maps of these variables are
// never cached, and JWT.Check refuses a request that has read another token.
type Tokens struct {
	table *variable.Table
	sites map[request.Site]*JWT

	// Memo slots. The first three describe the verified token.
	text, claims, inner int
	unverified          int // the token that was read without verification; Found is false if there were several
}

// NewTokens adds the variables to the table.
func NewTokens(t *variable.Table) *Tokens {
	k := &Tokens{table: t, sites: map[request.Site]*JWT{}, text: t.NewSlot(), claims: t.NewSlot(), inner: t.NewSlot(), unverified: t.NewSlot()}
	for prefix, object := range map[string]func(*request.Request) []byte{"jwt_claim_": k.claimsOf, "jwt_header_": k.headerOf} {
		t.AddPrefix(prefix, func(name string) variable.Variable {
			return variable.Variable{Get: func(s variable.Source) ([]byte, bool) { return token.FindFolded(object(s.(*request.Request)), name) }}
		})
	}
	t.Add(variable.Variable{Name: "jwt_payload", Get: func(s variable.Source) ([]byte, bool) {
		s.Budget().MarkVolatile()
		m := s.Memo(k.inner)
		return m.Value, m.Found
	}})
	return k
}

// Declare adds the variables of auth_jwt_claim_set and auth_jwt_header_set.
func (t *Tokens) Declare(list []config.JWTVariable) error {
	for _, v := range list {
		object := t.claimsOf
		if v.Header {
			object = t.headerOf
		}
		if _, err := t.table.AddAssigned(v.Name); err != nil {
			return v.Pos.Errorf("%v", err)
		}
		t.table.Add(variable.Variable{Name: v.Name, Get: find(object, v.Path...)})
	}
	return nil
}

func find(object func(*request.Request) []byte, path ...string) variable.Getter {
	return func(s variable.Source) ([]byte, bool) { return token.Find(object(s.(*request.Request)), path...) }
}

// claimsOf are the claims as far as they are known: those of an encrypted token
// only when it was opened.
func (t *Tokens) claimsOf(r *request.Request) []byte {
	r.Budget().MarkVolatile()
	if m := r.Memo(t.claims); m.Known {
		return m.Value
	}
	if j := t.sites[r.Site]; j != nil && j.kind == config.JWTSigned {
		return t.unverifiedPart(r, j, 1)
	}
	return nil
}

func (t *Tokens) headerOf(r *request.Request) []byte {
	r.Budget().MarkVolatile()
	if m := r.Memo(t.text); m.Known {
		return token.Part(m.Value, 0)
	}
	if j := t.sites[r.Site]; j != nil {
		return t.unverifiedPart(r, j, 0)
	}
	return nil
}

// unverifiedPart decodes a part of j's token, and records the token if the part is JSON.
func (t *Tokens) unverifiedPart(r *request.Request, j *JWT, number int) []byte {
	text := j.text(r)
	part := token.Part(text, number)
	if !json.Valid(part) {
		return nil
	}
	m := r.Memo(t.unverified)
	*m = variable.Memo{Value: text, Known: true, Found: !readOther(*m, text)}
	return part
}

// readOther reports whether the memo of unverified tokens names any token but text.
func readOther(unverified variable.Memo, text []byte) bool {
	return unverified.Known && (!unverified.Found || !bytes.Equal(unverified.Value, text))
}

// forget drops the verified token.
func (t *Tokens) forget(r *request.Request) {
	for _, slot := range []int{t.text, t.claims, t.inner} {
		*r.Memo(slot) = variable.Memo{}
	}
}

// remember stores the verified token.
func (t *Tokens) remember(r *request.Request, text []byte, opened *token.Token) {
	*r.Memo(t.text) = variable.Memo{Value: text, Known: true, Found: true}
	*r.Memo(t.claims) = variable.Memo{Value: opened.Claims, Known: true, Found: true}
	*r.Memo(t.inner) = variable.Memo{Value: opened.Inner, Known: true, Found: opened.Inner != nil}
}
