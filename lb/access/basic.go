package access

import (
	"errors"
	"io/fs"
	"net/http"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/password"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Basic lets in who knows a password (`auth_basic`).
type Basic struct {
	realm *variable.Text
	file  fileName[*password.Users]
}

// NewBasic compiles the settings of a location; nil where nobody is asked for a
// password. Relative names of files begin at prefix.
func NewBasic(conf *config.AuthSettings, table *variable.Table, files *password.Files, prefix string) (*Basic, error) {
	if conf.AuthBasic.IsZero() || conf.AuthBasic.Value == "off" || conf.AuthBasicUserFile.IsZero() {
		return nil, nil
	}
	realm, err := variable.CompileConfig(table, conf.AuthBasic)
	if err != nil {
		return nil, err
	}
	file, err := newFileName(conf.AuthBasicUserFile, table, files, prefix)
	return &Basic{realm, file}, err
}

// Check implements Check.
func (b *Basic) Check(r *request.Request) int {
	realm := b.realm.Value(r)
	if string(realm) == "off" {
		return 0
	}
	user, secret, ok := r.Credentials()
	if !ok {
		r.LogError(errorlog.Info, "no user/password was provided for basic authentication")
		return challengeBasic(r, realm)
	}
	file, err := b.file.of(r)
	if err != nil {
		r.Logf(errorlog.Error, "auth_basic_user_file: %v", err)
		return http.StatusForbidden
	}
	users, err := file.Read()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		logUnread(r, file.Name(), err)
		return http.StatusForbidden
	case err != nil:
		logUnread(r, file.Name(), err)
		return http.StatusInternalServerError
	case users.Match(user, secret):
		return http.StatusOK
	case users.Has(user):
		r.LogError(errorlog.Error, `user "`+string(user)+`": password mismatch`)
	default:
		r.LogError(errorlog.Error, `user "`+string(user)+`" was not found in "`+file.Name()+`"`)
	}
	return challengeBasic(r, realm)
}

// challengeBasic requests a password. For CONNECT weir acts as a proxy, which has its own
// status and headers (RFC 9110, 11.7).
func challengeBasic(r *request.Request, realm []byte) int {
	status := ask(r, "Basic", realm, "")
	if r.Verb != request.VerbConnect {
		return status
	}
	r.Reply.Added[len(r.Reply.Added)-1].Name = request.FieldProxyAuthenticate.String()
	return http.StatusProxyAuthRequired
}

// ask tells the client how to log in; more follows the realm.
func ask(r *request.Request, scheme string, realm []byte, more string) int {
	a := r.Arena()
	value := append(append(a.Take(), scheme...), ` realm="`...)
	r.Reply.Add("WWW-Authenticate", a.Keep(append(append(append(value, realm...), '"'), more...)))
	return http.StatusUnauthorized
}
