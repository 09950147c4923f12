package rollout

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/node/admin"
)

// Limits of stored secrets.
const (
	MaxSecrets       = 256
	MaxSecretBytes   = 8192
	MaxSecretNameLen = 64
)

// Secret describes a stored secret, without anything that depends on its value.
type Secret struct {
	Name       string    `json:"name"`
	Actor      string    `json:"actor"` // who set the value
	Updated    time.Time `json:"updated"`
	InUse      bool      `json:"in_use"`                // the current version, or the one being rolled out, refers to it
	RollingOut bool      `json:"rolling_out,omitempty"` // a new value is being rolled out
}

// SecretList holds the stored secrets, sorted by name.
type SecretList struct {
	Secrets []Secret `json:"secrets"`
}

// SetSecretRequest asks to store the value of a secret. The other fields are as in ApplyRequest, and count only if the secret
// is in use.
type SetSecretRequest struct {
	Value        string `json:"value"`
	WatchMS      *int64 `json:"watch_ms,omitempty"`
	SkipImpaired bool   `json:"skip_impaired,omitempty"`
	Force        bool   `json:"force,omitempty"`
}

// SecretResult is the response to a change of a secret.
type SecretResult struct {
	Name    string   `json:"name"`
	Changed bool     `json:"changed"`           // false if the secret already had the value, or if Rollout has failed
	Rollout *Rollout `json:"rollout,omitempty"` // set if the secret is in use; the new value counts once it is done
}

// ParseSecretName returns the name of a secret in lower case, because variables ignore case. Its error does not quote the text,
// which may be a value that was typed in the wrong place.
func ParseSecretName(text string) (string, error) {
	name := ascii.ToLower(text)
	if name == "" || len(name) > MaxSecretNameLen || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return "", admin.Errorf(admin.BadRequest, "invalid secret name: use up to %d letters, digits and underscores, "+
			"such as api_key for the variable $%sapi_key", MaxSecretNameLen, config.StoredSecretPrefix)
	}
	return name, nil
}

// Validate checks that the value is safe in any header. Its error does not quote the value.
func (r *SetSecretRequest) Validate() error {
	hidden, _ := config.RedactedFiles{}.Secret("")
	switch value := r.Value; {
	case value == "":
		return errors.New("the value is empty")
	case len(value) > MaxSecretBytes:
		return fmt.Errorf("the value is longer than %d bytes", MaxSecretBytes)
	case strings.ContainsRune(value, utf8.RuneError):
		return errors.New("the value is not text in UTF-8; encode binary data, for example as base64")
	case strings.ContainsAny(value, "\r\n"):
		return errors.New("the value has more than one line, which would split a header")
	case strings.ContainsFunc(value, func(c rune) bool { return unicode.In(c, unicode.Cc, unicode.Cf) }):
		return errors.New("the value contains a control character or an invisible character")
	case strings.TrimFunc(value, unicode.IsSpace) != value:
		return errors.New("the value begins or ends with a space, which a header cannot carry")
	case value == hidden:
		return errors.New("the value is a marker from the output of weir; use the real value")
	}
	return nil
}
