package token

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config/ascii"
)

// Token is what a key has opened. It never changes.
type Token struct {
	Claims []byte // as JSON
	Inner  []byte // what was encrypted; nil: nothing was
	from   float64
	until  float64 // seconds since 1970; infinite without the claim
}

// Timely tells why a token does not hold at a time, or nothing.
func (t *Token) Timely(at time.Time, leeway time.Duration) error {
	now := float64(at.UnixMilli()) / 1000
	switch {
	case now >= t.until+leeway.Seconds():
		return errors.New("it has expired")
	case now < t.from-leeway.Seconds():
		return errors.New("it does not hold yet")
	}
	return nil
}

// readTimes reads the claims that bound when the token holds.
func (t *Token) readTimes() error {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(t.Claims, &all); err != nil || all == nil {
		return errors.New("its claims are no JSON object")
	}
	t.from, t.until = math.Inf(-1), math.Inf(1)
	for name, to := range map[string]*float64{"exp": &t.until, "nbf": &t.from} {
		if raw, ok := all[name]; ok {
			seconds, err := strconv.ParseFloat(string(raw), 64)
			if err != nil {
				return fmt.Errorf("its claim %q is no time", name)
			}
			*to = seconds
		}
	}
	return nil
}

// Part returns the part of a token with that number, the header being 0, as
// JSON. Nobody has verified it.
func Part(text []byte, number int) []byte {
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

// Find returns the text of the value to which names lead in an object: that of
// an array is a list with commas, and objects have none.
func Find(object []byte, names ...string) ([]byte, bool) {
	value := json.RawMessage(object)
	for _, name := range names {
		var all map[string]json.RawMessage
		if json.Unmarshal(value, &all) != nil {
			return nil, false
		}
		value = all[name]
	}
	return text(value)
}

// FindFolded is Find for one name, whose case does not matter where nothing has
// it as it is.
func FindFolded(object []byte, name string) ([]byte, bool) {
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
	return text(all[found])
}

func text(value json.RawMessage) ([]byte, bool) {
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
			if one, ok := text(item); ok {
				joined = append(joined, one)
			}
		}
		return bytes.Join(joined, []byte(",")), true
	}
	return value, true
}
