package access

import (
	"bytes"
	"encoding/json"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// JWTVariables implements the $jwt_… variables and holds the auth_jwt settings of each location. It is read-only once
// the configuration is compiled.
//
// A variable may be read before its token is verified: by limit_req, by `set`, or for the name of the key file. It then
// describes the token of the current location, which may differ from the one that is verified later. Maps of these
// variables are therefore never cached, and JWT.Check rejects a request that has read another token.
type JWTVariables struct {
	table      *variable.Table
	byLocation map[request.Location]*JWT

	// Memo slots. The first three describe the verified token.
	tokenSlot, claimsSlot, payloadSlot int
	unverifiedSlot                     int // the token that was read without verification; Found is false if there were several
}

// NewJWTVariables registers the $jwt_… variables.
func NewJWTVariables(t *variable.Table) *JWTVariables {
	k := &JWTVariables{table: t, byLocation: map[request.Location]*JWT{}, tokenSlot: t.NewSlot(), claimsSlot: t.NewSlot(), payloadSlot: t.NewSlot(), unverifiedSlot: t.NewSlot()}
	for prefix, object := range map[string]func(*request.Request) []byte{"jwt_claim_": k.claimsOf, "jwt_header_": k.headerOf} {
		t.AddPrefix(prefix, func(name string) variable.Variable {
			return variable.Variable{Get: func(s variable.Source) ([]byte, bool) {
				return jwt.LookupJSONFold(object(s.(*request.Request)), name)
			}}
		})
	}
	t.Add(variable.Variable{Name: "jwt_payload", Get: func(s variable.Source) ([]byte, bool) {
		s.Budget().MarkVolatile()
		m := s.Memo(k.payloadSlot)
		return m.Value, m.Found
	}})
	return k
}

// Declare adds the variables of auth_jwt_claim_set and auth_jwt_header_set.
func (t *JWTVariables) Declare(list []config.JWTVariable) error {
	for _, v := range list {
		object := t.claimsOf
		if v.Header {
			object = t.headerOf
		}
		if _, err := t.table.AddAssignable(v.Name); err != nil {
			return v.Pos.Errorf("%v", err)
		}
		t.table.Add(variable.Variable{Name: v.Name, Get: jsonPathGetter(object, v.Path...)})
	}
	return nil
}

func jsonPathGetter(object func(*request.Request) []byte, path ...string) variable.Getter {
	return func(s variable.Source) ([]byte, bool) { return jwt.LookupJSON(object(s.(*request.Request)), path...) }
}

// claimsOf returns the claims as JSON. Those of an encrypted token are available only after decryption.
func (t *JWTVariables) claimsOf(r *request.Request) []byte {
	r.Budget().MarkVolatile()
	if m := r.Memo(t.claimsSlot); m.Valid {
		return m.Value
	}
	if j := t.byLocation[r.Location]; j != nil && j.kind == config.JWTSigned {
		return t.unverifiedPart(r, j, 1)
	}
	return nil
}

func (t *JWTVariables) headerOf(r *request.Request) []byte {
	r.Budget().MarkVolatile()
	if m := r.Memo(t.tokenSlot); m.Valid {
		return jwt.DecodePart(m.Value, 0)
	}
	if j := t.byLocation[r.Location]; j != nil {
		return t.unverifiedPart(r, j, 0)
	}
	return nil
}

// unverifiedPart decodes a part of j's token, and records the token if the part is JSON.
func (t *JWTVariables) unverifiedPart(r *request.Request, j *JWT, number int) []byte {
	text := j.rawToken(r)
	part := jwt.DecodePart(text, number)
	if !json.Valid(part) {
		return nil
	}
	m := r.Memo(t.unverifiedSlot)
	*m = variable.Memo{Value: text, Valid: true, Found: !usedOtherToken(*m, text)}
	return part
}

// usedOtherToken reports whether variables were read from an unverified token other than text.
func usedOtherToken(unverified variable.Memo, text []byte) bool {
	return unverified.Valid && (!unverified.Found || !bytes.Equal(unverified.Value, text))
}

func (t *JWTVariables) clearVerified(r *request.Request) {
	for _, slot := range []int{t.tokenSlot, t.claimsSlot, t.payloadSlot} {
		*r.Memo(slot) = variable.Memo{}
	}
}

func (t *JWTVariables) setVerified(r *request.Request, text []byte, verified *jwt.Token) {
	*r.Memo(t.tokenSlot) = variable.Memo{Value: text, Valid: true, Found: true}
	*r.Memo(t.claimsSlot) = variable.Memo{Value: verified.Claims, Valid: true, Found: true}
	*r.Memo(t.payloadSlot) = variable.Memo{Value: verified.Decrypted, Valid: true, Found: verified.Decrypted != nil}
}
