package access

import (
	"bytes"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// JWTAuth requires a token signed by one of the configured keys (`auth_jwt`).
type JWTAuth struct {
	realm          *variable.Template
	tokenGetter    variable.Getter // nil if the token comes from the Authorization header
	tokenType      config.JWTType
	leeway         time.Duration
	keyFiles       []cachedFileRef[*jwt.KeySet]
	keySetFetchers []*keySetFetcher
	requirements   []authRequirement
	vars           *JWTVariables
}

// NewJWTAuth compiles a location's settings, or returns nil if auth_jwt is off. Relative file names are resolved
// against cfg.ConfPrefix.
func (t *JWTVariables) NewJWTAuth(loc request.Location, conf *config.JWT, files *filecache.Cache[*jwt.KeySet], cfg *config.Config) (*JWTAuth, error) {
	// With "off", a token is only read. That is safe for one that weir itself has received from an OpenID provider.
	isOff := conf.Realm.Value == "off"
	hasTrustedToken := conf.Token.Value == "$oidc_id_token" || conf.Token.Value == "$oidc_access_token"
	if conf.Realm.IsZero() || (isOff && !hasTrustedToken) {
		return nil, nil
	}
	j := &JWTAuth{tokenType: conf.Type, leeway: conf.Leeway, vars: t}
	var err error
	j.realm, err = variable.CompileConfig(t.table, conf.Realm)
	if err != nil {
		return nil, err
	}
	if !conf.Token.IsZero() {
		text, err := variable.CompileConfig(t.table, conf.Token)
		if err != nil {
			return nil, err
		}
		// The token expression may refer to the token's own claims, so guard against a cycle.
		j.tokenGetter = variable.GuardAgainstCycles("token="+text.String(), func(s variable.Source) ([]byte, bool) { return text.Value(s), true })
	}
	t.byLocation[loc] = j
	if isOff {
		return nil, nil
	}
	for _, name := range conf.KeyFiles {
		f, err := newCachedFileRef(name, t.table, files, cfg)
		if err != nil {
			return nil, err
		}
		j.keyFiles = append(j.keyFiles, f)
	}
	for _, path := range conf.KeyRequests {
		text, err := variable.CompileConfig(t.table, path)
		if err != nil {
			return nil, err
		}
		j.keySetFetchers = append(j.keySetFetchers, &keySetFetcher{path: text, ttl: conf.KeyCache, cacheByPath: map[string]*cachedKeySet{}})
	}
	j.requirements, err = NewAuthRequireHandler(conf.Require, t.table)
	if err != nil {
		return nil, err
	}
	return j, nil
}

// Check implements Checker. It clears the claims of a rejected token, so that an error page cannot trust them.
func (j *JWTAuth) Check(r *request.Request) int {
	status := j.authenticate(r)
	if status != http.StatusOK {
		j.vars.clearVerifiedToken(r)
	}
	return status
}

func (j *JWTAuth) authenticate(r *request.Request) int {
	realm := j.realm.Value(r)
	if string(realm) == "off" {
		return 0
	}
	text := j.rawToken(r)
	if len(text) == 0 {
		r.LogError(errorlog.Info, "no token was provided for JWT authentication")
		return addWWWAuthenticate(r, "Bearer", realm, "")
	}
	j.vars.clearVerifiedToken(r) // drop claims verified in an earlier location, so that $jwt_ variables in key file names describe this request's current token
	unverified := *r.CachedVar(j.vars.unverifiedTokenSlot)
	verified, status := j.verify(r, text)
	// Restore the record of which token was read unverified: verify may have read claims to build key file names, but
	// no variable caches those.
	*r.CachedVar(j.vars.unverifiedTokenSlot) = unverified
	if status != 0 {
		return status
	}
	if verified == nil {
		return rejectToken(r, realm)
	}
	if err := verified.ValidateTime(time.Now(), j.leeway); err != nil {
		r.Logf(errorlog.Error, "JWT rejected: %v", err)
		return rejectToken(r, realm)
	}
	if readClaimsOfDifferentToken(unverified, text) {
		r.LogError(errorlog.Error, "JWT rejected: JWT variables were already evaluated from a different, unverified token in this request")
		return rejectToken(r, realm)
	}
	j.vars.setVerifiedToken(r, text, verified)
	switch status := checkRequirements(r, j.requirements); status {
	case 0:
		return http.StatusOK
	case http.StatusUnauthorized:
		return rejectToken(r, realm)
	default:
		return status
	}
}

// rawToken returns the token as the client sent it.
func (j *JWTAuth) rawToken(r *request.Request) []byte {
	if j.tokenGetter != nil {
		text, _ := j.tokenGetter(r)
		return text
	}
	v, _ := r.Header.Get(request.HeaderAuthorization)
	scheme, text, _ := bytes.Cut(v, []byte(" "))
	if !request.EqualFold(scheme, "Bearer") {
		return nil
	}
	return bytes.TrimLeft(text, " ")
}

// verify tries all key sets and returns nil if none accepts the token. A non-zero status means that keys could not be
// loaded.
func (j *JWTAuth) verify(r *request.Request, text []byte) (verified *jwt.Token, status int) {
	var sets []*jwt.KeySet
	for i := range j.keyFiles {
		file, err := j.keyFiles[i].resolve(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT rejected: %v", err)
			return nil, 0
		}
		keys, err := file.Read()
		if err != nil {
			logReadError(r, file.Name(), err)
			return nil, http.StatusInternalServerError
		}
		sets = append(sets, keys)
	}
	for _, q := range j.keySetFetchers {
		path, err := q.path.EvalSafePath(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT rejected: %v", err)
			return nil, 0
		}
		keys, err := q.fetchKeys(r, path)
		if err != nil {
			r.Logf(errorlog.Error, "cannot fetch JWT keys (auth_jwt_key_request): %v", err)
			return nil, http.StatusInternalServerError
		}
		sets = append(sets, keys)
	}
	if len(sets) == 0 {
		r.LogError(errorlog.Error, `cannot verify JWT: neither "auth_jwt_key_file" nor "auth_jwt_key_request" is set`)
		return nil, http.StatusInternalServerError
	}
	var err error
	for _, keys := range sets {
		verified, err = keys.Verify(text, j.tokenType)
		if err == nil {
			return verified, 0
		}
	}
	r.Logf(errorlog.Error, "JWT rejected: %v", err)
	return nil, 0
}

// rejectToken adds an invalid_token challenge and returns 401.
func rejectToken(r *request.Request, realm []byte) int {
	return addWWWAuthenticate(r, "Bearer", realm, `,error="invalid_token"`)
}
