package htpasswd

import (
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/GehirnInc/crypt"
	"github.com/GehirnInc/crypt/apr1_crypt"
	"github.com/GehirnInc/crypt/md5_crypt"
	"github.com/GehirnInc/crypt/sha256_crypt"
	"github.com/GehirnInc/crypt/sha512_crypt"
	"github.com/go-crypt/x/yescrypt"
	"golang.org/x/crypto/bcrypt"
)

// passwordHash is a parsed password hash.
type passwordHash struct {
	matches              func(password []byte) bool
	isExpensiveToCompute bool // deliberately expensive to compute
}

// maxPasswordLen limits passwords for slow hashes, whose cost grows with the length. The C library has the same limit.
const maxPasswordLen = 511

var errUnknownHash = errors.New("not in a supported hash format")

func parseHash(text string) (h passwordHash, err error) {
	if plain, ok := strings.CutPrefix(text, "{PLAIN}"); ok {
		return passwordHash{matches: func(p []byte) bool { return subtle.ConstantTimeCompare(p, []byte(plain)) == 1 }}, nil
	}
	text = strings.TrimRight(text, " \t")
	if sum, ok := strings.CutPrefix(text, "{SHA}"); ok {
		return parseSHA(sum, false)
	}
	if sum, ok := strings.CutPrefix(text, "{SSHA}"); ok {
		return parseSHA(sum, true)
	}
	matches, err := parseCrypt(text)
	return passwordHash{isExpensiveToCompute: true, matches: func(p []byte) bool { return len(p) <= maxPasswordLen && matches(p) }}, err
}

// parseSHA parses a base64-encoded SHA-1 digest, followed by a salt if salted.
func parseSHA(text string, salted bool) (passwordHash, error) {
	sum, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(sum) < sha1.Size || (len(sum) > sha1.Size && !salted) {
		return passwordHash{}, errUnknownHash
	}
	sum, salt := sum[:sha1.Size], sum[sha1.Size:]
	return passwordHash{matches: func(p []byte) bool {
		h := sha1.New()
		h.Write(p)
		h.Write(salt)
		return subtle.ConstantTimeCompare(h.Sum(nil), sum) == 1
	}}, nil
}

// parseCrypt returns the verification function for a crypt(3) hash.
func parseCrypt(text string) (matches func(password []byte) bool, err error) {
	same := func(computed string, err error) bool {
		return err == nil && subtle.ConstantTimeCompare([]byte(computed), []byte(text)) == 1
	}
	setting := text[:max(strings.LastIndexByte(text, '$'), 0)]
	if c := crypterFor(setting); c != nil {
		return func(p []byte) bool { return same(c.Generate(p, []byte(setting))) }, nil
	}
	switch {
	case strings.HasPrefix(text, "$y$"):
		return func(p []byte) bool {
			computed, err := yescrypt.Hash(p, []byte(text))
			return same(string(computed), err)
		}, nil
	case strings.HasPrefix(text, "$2"):
		if _, err := bcrypt.Cost([]byte(text)); err != nil {
			return nil, errUnknownHash
		}
		return func(p []byte) bool { return bcrypt.CompareHashAndPassword([]byte(text), p) == nil }, nil
	case len(text) == 13 && strings.Trim(text, cryptDigits) == "":
		salt := strings.IndexByte(cryptDigits, text[0]) | strings.IndexByte(cryptDigits, text[1])<<6
		return func(p []byte) bool { return same(text[:2]+desCrypt(p, salt), nil) }, nil
	}
	return nil, errUnknownHash
}

// crypterFor returns the MD5-crypt or SHA-crypt implementation that matches the prefix of a crypt(3) hash, or nil for
// other formats.
func crypterFor(setting string) crypt.Crypter {
	switch {
	case strings.HasPrefix(setting, apr1_crypt.MagicPrefix):
		return apr1_crypt.New()
	case strings.HasPrefix(setting, md5_crypt.MagicPrefix):
		return md5_crypt.New()
	case strings.HasPrefix(setting, sha256_crypt.MagicPrefix):
		return sha256_crypt.New()
	case strings.HasPrefix(setting, sha512_crypt.MagicPrefix):
		return sha512_crypt.New()
	}
	return nil
}
