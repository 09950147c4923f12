package access

import (
	"bytes"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/kept"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/token"
	"github.com/weir-lb/weir/lb/variable"
)

// JWT lets in who brings a token that one of the keys has signed (`auth_jwt`).
type JWT struct {
	realm    *variable.Text
	token    variable.Getter // nil where Authorization brings it
	kind     config.JWTType
	leeway   time.Duration
	files    []fileName[*token.Keys]
	requests []*keyRequest
	require  []requirement
	known    *Tokens
}

// NewJWT compiles the settings of a location; nil where nobody is asked for a
// token. Relative names of files begin at prefix.
func (t *Tokens) NewJWT(at request.Site, conf *config.JWT, files *kept.Files[*token.Keys], prefix string) (*JWT, error) {
	if conf.Realm.IsZero() || conf.Realm.Value == "off" {
		return nil, nil
	}
	j := &JWT{kind: conf.Type, leeway: conf.Leeway, known: t}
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
		f, err := newFileName(name, t.table, files, prefix)
		if err != nil {
			return nil, err
		}
		j.files = append(j.files, f)
	}
	for _, path := range conf.KeyPaths {
		text, err := variable.CompileConfig(t.table, path)
		if err != nil {
			return nil, err
		}
		j.requests = append(j.requests, &keyRequest{path: text, keep: conf.KeyCache, byPath: map[string]*keyReply{}})
	}
	if j.require, err = newRequirements(conf.Require, t.table); err != nil {
		return nil, err
	}
	t.sites[at] = j
	return j, nil
}

// Check implements Check. What a token claims that was refused is forgotten, so that
// no error page takes it for true.
func (j *JWT) Check(r *request.Request) int {
	status := j.judge(r)
	if status != http.StatusOK {
		j.known.forget(r)
	}
	return status
}

func (j *JWT) judge(r *request.Request) int {
	realm := j.realm.Value(r)
	if string(realm) == "off" {
		return 0
	}
	text := j.text(r)
	if len(text) == 0 {
		r.LogError(errorlog.Info, "no token was provided for JWT authentication")
		return ask(r, "Bearer", realm, "")
	}
	j.known.forget(r) // the names of key files depend on this token, not on that of an earlier location
	unverified := *r.Memo(j.known.unverified)
	opened, status := j.open(r, text)
	*r.Memo(j.known.unverified) = unverified // what those names have read is not kept in any variable
	if status != 0 {
		return status
	}
	if opened == nil {
		return refuse(r, realm)
	}
	if err := opened.Timely(time.Now(), j.leeway); err != nil {
		r.Logf(errorlog.Error, "JWT is refused: %v", err)
		return refuse(r, realm)
	}
	if readOther(unverified, text) {
		r.LogError(errorlog.Error, "JWT is refused: variables were read earlier from another, unverified token of the request")
		return refuse(r, realm)
	}
	j.known.remember(r, text, opened)
	switch status := unmet(r, j.require); status {
	case 0:
		return http.StatusOK
	case http.StatusUnauthorized:
		return refuse(r, realm)
	default:
		return status
	}
}

// text is the token as the client sent it.
func (j *JWT) text(r *request.Request) []byte {
	if j.token != nil {
		text, _ := j.token(r)
		return text
	}
	v, _ := r.Head.Get(request.FieldAuthorization)
	scheme, text, _ := bytes.Cut(v, []byte(" "))
	if !request.EqualFold(scheme, []byte("Bearer")) {
		return nil
	}
	return bytes.TrimLeft(text, " ")
}

// open tries all keys on a token; nil where none fits. A status tells that there
// are keys which cannot be had.
func (j *JWT) open(r *request.Request, text []byte) (opened *token.Token, status int) {
	var sets []*token.Keys
	for i := range j.files {
		file, err := j.files[i].of(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT is refused: %v", err)
			return nil, 0
		}
		keys, err := file.Read()
		if err != nil {
			logUnread(r, file.Name(), err)
			return nil, http.StatusInternalServerError
		}
		sets = append(sets, keys)
	}
	for _, q := range j.requests {
		path, err := q.path.Path(r)
		if err != nil {
			r.Logf(errorlog.Error, "JWT is refused: %v", err)
			return nil, 0
		}
		keys, err := q.keys(r, path)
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
	var reason error
	for _, keys := range sets {
		var err error
		if opened, err = keys.Open(text, j.kind); err == nil {
			return opened, 0
		}
		reason = err
	}
	r.Logf(errorlog.Error, "JWT is refused: %v", reason)
	return nil, 0
}

// refuse asks for another token.
func refuse(r *request.Request, realm []byte) int {
	return ask(r, "Bearer", realm, `,error="invalid_token"`)
}
