package jwt

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// Token is a verified or decrypted JWT. It is immutable.
type Token struct {
	Claims             []byte // the claims as JSON
	DecryptedPlaintext []byte // the plaintext, or nil if the token was not encrypted
	notBefore          float64
	expires            float64 // the "exp" claim in Unix seconds; infinite if it is absent
}

// ValidateTime returns an error if the token has expired or is not yet valid at the given time.
func (t *Token) ValidateTime(at time.Time, leeway time.Duration) error {
	now := float64(at.UnixMilli()) / 1000
	switch {
	case now >= t.expires+leeway.Seconds():
		return errors.New("token has expired")
	case now < t.notBefore-leeway.Seconds():
		return errors.New("token is not valid yet")
	}
	return nil
}

func (t *Token) parseTimeClaims() error {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(t.Claims, &all); err != nil || all == nil {
		return errors.New("token claims are not a JSON object")
	}
	t.notBefore = math.Inf(-1)
	t.expires = math.Inf(1)
	for name, to := range map[string]*float64{"exp": &t.expires, "nbf": &t.notBefore} {
		if raw, ok := all[name]; ok {
			seconds, err := strconv.ParseFloat(string(raw), 64)
			if err != nil {
				return fmt.Errorf("token claim %q is not a numeric date", name)
			}
			*to = seconds
		}
	}
	return nil
}

// DecodeTokenSegment returns the decoded part of a token with the given index (0 is the header), without verifying it.
func DecodeTokenSegment(text []byte, number int) []byte {
	for range number {
		_, text, _ = bytes.Cut(text, []byte("."))
	}
	text, _, _ = bytes.Cut(text, []byte("."))
	part, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil {
		return nil
	}
	return part
}

// LookupJSON returns the text of the value at the path names in a JSON object. Arrays are joined with commas; objects
// have no value.
func LookupJSON(object []byte, names ...string) ([]byte, bool) {
	value := json.RawMessage(object)
	for _, name := range names {
		var all map[string]json.RawMessage
		if json.Unmarshal(value, &all) != nil {
			return nil, false
		}
		value = all[name]
	}
	return FormatJSONValue(value)
}

// LookupJSONFold is like LookupJSON for one name, but falls back to a case-insensitive match.
func LookupJSONFold(object []byte, name string) ([]byte, bool) {
	var all map[string]json.RawMessage
	if json.Unmarshal(object, &all) != nil {
		return nil, false
	}
	found := name
	if _, ok := all[name]; !ok {
		for key := range all {
			if ascii.EqualFold(key, name) && (found == name || key < found) {
				found = key
			}
		}
	}
	return FormatJSONValue(all[found])
}

// FormatJSONValue returns the text of a JSON value, as LookupJSON does.
func FormatJSONValue(value json.RawMessage) ([]byte, bool) {
	if len(value) == 0 {
		return nil, false
	}
	switch value[0] {
	case '{', 'n':
		return nil, false
	case '"':
		var s string
		err := json.Unmarshal(value, &s)
		return []byte(s), err == nil
	case '[':
		var list []json.RawMessage
		if json.Unmarshal(value, &list) != nil {
			return nil, false
		}
		var joined [][]byte
		for _, item := range list {
			if one, ok := FormatJSONValue(item); ok {
				joined = append(joined, one)
			}
		}
		return bytes.Join(joined, []byte(",")), true
	}
	return value, true
}
