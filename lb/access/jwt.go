package access

import (
	"bytes"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// JWT requires a token signed by one of the configured keys (`auth_jwt`).
type JWT struct {
	realm       *variable.Template
	token       variable.Getter // nil if the token comes from the Authorization header
	kind        config.JWTType
	leeway      time.Duration
	keyFiles    []fileRef[*jwt.KeySet]
	keyRequests []*keyRequest
	require     []requirement
	vars        *JWTVariables
}

// NewJWT compiles a location's settings, or returns nil if auth_jwt is off. Relative file names are resolved against
// prefix.
func (t *JWTVariables) NewJWT(loc request.Location, conf *config.JWT, files *filecache.Cache[*jwt.KeySet], prefix string) (*JWT, error) {
	if conf.Realm.IsZero() || conf.Realm.Value == "off" {
		return nil, nil
	}
	j := &JWT{kind: conf.Type, leeway: conf.Leeway, vars: t}
	var err error
	if j.realm, err = variable.CompileConfig(t.table, conf.Realm); err != nil {
		return nil, err
	}
	if !conf.Token.IsZero() {
		text, err := variable.CompileConfig(t.table, conf.Token)
		if err != nil {
			return nil, err
		}
		// The token may be defined by its own claims.
		j.token = variable.Guard("token="+text.String(), func(s variable.Source) ([]byte, bool) { return text.Value(s), true })
	}
	for _, name := range conf.KeyFiles {
		f, err := newFileRef(name, t.table, files, prefix)
		if err != nil {
			return nil, err
		}
		j.keyFiles = append(j.keyFiles, f)
	}
	for _, path := range conf.KeyPaths {
		text, err := variable.CompileConfig(t.table, path)
		if err != nil {
			return nil, err
		}
		j.keyRequests = append(j.keyRequests, &keyRequest{path: text, ttl: conf.KeyCache, byPath: map[string]*cachedKeySet{}})
	}
	if j.require, err = newRequirements(conf.Require, t.table); err != nil {
		return nil, err
	}
	t.byLocation[loc] = j
	return j, nil
}

// Check implements Checker. It clears the claims of a rejected token, so that an error page cannot trust them.
func (j *JWT) Check(r *request.Request) int {
	status := j.authenticate(r)
	if status != http.StatusOK {
		j.vars.clearVerified(r)
	}
	return status
}

func (j *JWT) authenticate(r *request.Request) int {
	realm := j.realm.Value(r)
	if string(realm) == "off" {
		return 0
	}
	text := j.rawToken(r)
	if len(text) == 0 {
		r.LogError(errorlog.Info, "no token was provided for JWT authentication")
		return addChallenge(r, "Bearer", realm, "")
	}
	j.vars.clearVerified(r) // key file names must depend on this token, not on an earlier location's
	unverified := *r.Memo(j.vars.unverifiedSlot)
	verified, status := j.verify(r, text)
	*r.Memo(j.vars.unverifiedSlot) = unverified // values read for key file names are not stored in any variable
	if status != 0 {
		return status
	}
	if verified == nil {
		return rejectToken(r, realm)
	}
	if err := verified.ValidateTime(time.Now(), j.leeway); err != nil {
		r.Logf(errorlog.Error, "JWT is refused: %v", err)
		return rejectToken(r, realm)
	}
	if usedOtherToken(unverified, text) {
		r.LogError(errorlog.Error, "JWT is refused: variables were read earlier from another, unverified token of the request")
		return rejectToken(r, realm)
	}
	j.vars.setVerified(r, text, verified)
	switch status := checkRequirements(r, j.require); status {
	case 0:
		return http.StatusOK
	case http.StatusUnauthorized:
		return rejectToken(r, realm)
	default:
		return status
	}
}

// rawToken returns the token as the client sent it.
func (j *JWT) rawToken(r *request.Request) []byte {
	if j.token != nil {
		text, _ := j.token(r)
		return text
	}
	v, _ := r.Header.Get(request.HeaderAuthorization)
	scheme, text, _ := bytes.Cut(v, []byte(" "))
	if !request.EqualFold(scheme, []byte("Bearer")) {
		return nil
	}
	return bytes.TrimLeft(text, " ")
}

// verify tries all key sets and returns nil if none accepts the token. A non-zero status means that keys could not be
// loaded.
func (j *JWT) verify(r *request.Request, text []byte) (verified *jwt.Token, status int) {
	var sets []*jwt.KeySet
	for i := range j.keyFiles {
		file, err := j.keyFiles[i].resolve(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT is refused: %v", err)
			return nil, 0
		}
		keys, err := file.Read()
		if err != nil {
			logReadError(r, file.Name(), err)
			return nil, http.StatusInternalServerError
		}
		sets = append(sets, keys)
	}
	for _, q := range j.keyRequests {
		path, err := q.path.Path(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT is refused: %v", err)
			return nil, 0
		}
		keys, err := q.fetchKeys(r, path)
		if err != nil {
			r.Logf(errorlog.Error, "keys for JWT cannot be had: %v", err)
			return nil, http.StatusInternalServerError
		}
		sets = append(sets, keys)
	}
	if len(sets) == 0 {
		r.LogError(errorlog.Error, `there is neither "auth_jwt_key_file" nor "auth_jwt_key_request", so that no JWT holds`)
		return nil, http.StatusInternalServerError
	}
	var lastErr error
	for _, keys := range sets {
		var err error
		if verified, err = keys.Verify(text, j.kind); err == nil {
			return verified, 0
		}
		lastErr = err
	}
	r.Logf(errorlog.Error, "JWT is refused: %v", lastErr)
	return nil, 0
}

// rejectToken adds an invalid_token challenge and returns 401.
func rejectToken(r *request.Request, realm []byte) int {
	return addChallenge(r, "Bearer", realm, `,error="invalid_token"`)
}
