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
// variables are therefore never cached, and JWTAuth.Check rejects a request that has read another token.
type JWTVariables struct {
	table      *variable.Table
	byLocation map[request.Location]*JWTAuth

	// Indexes into the per-request variable cache, for the verified token, its claims and its payload.
	tokenSlot, claimsSlot, payloadSlot int
	// Index in the per-request variable cache of the JWT whose claims were read before verification; its Found is false
	// if several different JWTs were read.
	unverifiedTokenSlot int
}

// NewJWTVariables registers the $jwt_… variables.
func NewJWTVariables(t *variable.Table) *JWTVariables {
	k := &JWTVariables{
		table:               t,
		byLocation:          map[request.Location]*JWTAuth{},
		tokenSlot:           t.NewSlot(),
		claimsSlot:          t.NewSlot(),
		payloadSlot:         t.NewSlot(),
		unverifiedTokenSlot: t.NewSlot(),
	}
	for prefix, object := range map[string]func(*request.Request) []byte{"jwt_claim_": k.claimsJSON, "jwt_header_": k.headerJSON} {
		t.AddPrefix(prefix, func(name string) variable.Variable {
			return variable.Variable{Get: func(s variable.Source) ([]byte, bool) {
				return jwt.LookupJSONFold(object(s.(*request.Request)), name)
			}}
		})
	}
	t.Add(variable.Variable{Name: "jwt_payload", Get: func(s variable.Source) ([]byte, bool) {
		s.EvalBudget().MarkVolatile()
		m := s.CachedVar(k.payloadSlot)
		return m.Value, m.Found
	}})
	return k
}

// Declare adds the variables of auth_jwt_claim_set and auth_jwt_header_set.
func (t *JWTVariables) Declare(list []config.JWTVariable) error {
	for _, v := range list {
		object := t.claimsJSON
		if v.Header {
			object = t.headerJSON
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

// claimsJSON returns the claims as JSON. Those of an encrypted token are available only after decryption.
func (t *JWTVariables) claimsJSON(r *request.Request) []byte {
	r.EvalBudget().MarkVolatile()
	if m := r.CachedVar(t.claimsSlot); m.Valid {
		return m.Value
	}
	if j := t.byLocation[r.Location]; j != nil && j.tokenType == config.JWTSigned {
		return t.decodeUnverifiedPart(r, j, 1)
	}
	return nil
}

func (t *JWTVariables) headerJSON(r *request.Request) []byte {
	r.EvalBudget().MarkVolatile()
	if m := r.CachedVar(t.tokenSlot); m.Valid {
		return jwt.DecodeTokenSegment(m.Value, 0)
	}
	if j := t.byLocation[r.Location]; j != nil {
		return t.decodeUnverifiedPart(r, j, 0)
	}
	return nil
}

// decodeUnverifiedPart decodes one dot-separated part of the request's JWT without verifying it. If the part is valid JSON,
// it records that this token was read.
func (t *JWTVariables) decodeUnverifiedPart(r *request.Request, j *JWTAuth, number int) []byte {
	text := j.rawToken(r)
	part := jwt.DecodeTokenSegment(text, number)
	if !json.Valid(part) {
		return nil
	}
	m := r.CachedVar(t.unverifiedTokenSlot)
	*m = variable.CachedValue{Value: text, Valid: true, Found: !readClaimsOfDifferentToken(*m, text)}
	return part
}

// readClaimsOfDifferentToken reports whether the request has read $jwt_ variables from an unverified JWT that differs from
// text, the JWT being verified.
func readClaimsOfDifferentToken(unverified variable.CachedValue, text []byte) bool {
	return unverified.Valid && (!unverified.Found || !bytes.Equal(unverified.Value, text))
}

func (t *JWTVariables) clearVerifiedToken(r *request.Request) {
	for _, slot := range []int{t.tokenSlot, t.claimsSlot, t.payloadSlot} {
		*r.CachedVar(slot) = variable.CachedValue{}
	}
}

func (t *JWTVariables) setVerifiedToken(r *request.Request, text []byte, verified *jwt.Token) {
	*r.CachedVar(t.tokenSlot) = variable.CachedValue{Value: text, Valid: true, Found: true}
	*r.CachedVar(t.claimsSlot) = variable.CachedValue{Value: verified.Claims, Valid: true, Found: true}
	*r.CachedVar(t.payloadSlot) = variable.CachedValue{Value: verified.DecryptedPlaintext, Valid: true, Found: verified.DecryptedPlaintext != nil}
}
