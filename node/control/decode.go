package control

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Header fields of the protocol.
const (
	headerIndex   = "X-Weir-Index"         // where in the log a write was decided
	headerApplied = "X-Weir-Applied-Index" // how far the node that answers has come
	headerRequest = "X-Request-Id"         // of a write; see Write.Request
)

// HeaderStale marks a response that comes from local state because the node could not catch up with the leader.
const HeaderStale = "X-Weir-Stale"

// StaleETag matches no state. It tags a response that later changes have already overtaken.
const StaleETag = "stale"

// SetETag sets the ETag header, unless tag is empty.
func SetETag(h http.Header, tag string) {
	if tag != "" {
		h.Set("ETag", `"`+tag+`"`)
	}
}

// IfMatch returns the unquoted entity tags of the If-Match header, or nil if the request is unconditional.
func IfMatch(h http.Header) (list []string) {
	for tag := range strings.SplitSeq(strings.Join(h.Values("If-Match"), ","), ",") {
		if tag = strings.Trim(tag, " \t"); tag == "*" {
			return nil
		} else if tag != "" {
			list = append(list, strings.Trim(strings.TrimPrefix(tag, "W/"), `"`)) // compression makes a tag weak
		}
	}
	return list
}

// decode reads one JSON value in which every field is known.
func decode(from io.Reader, into any) error {
	text, err := io.ReadAll(from)
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return err
	}
	if err == nil {
		text, err = config.PlainJSON(text)
	}
	if err == nil {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err = d.Decode(into); err == nil {
			return nil
		}
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		err = fmt.Errorf("%q may not be a %s", wrong.Field[strings.LastIndexByte(wrong.Field, '.')+1:], wrong.Value)
	}
	return &Failure{Code: BadRequest, Text: fmt.Sprintf("JSON in the body: %v", err)}
}

// writeJSON sends an answer. A client that is gone needs none.
func writeJSON(w http.ResponseWriter, status int, answer any) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(answer); err != nil {
		status = http.StatusInternalServerError
		body.Reset()
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes())
}

// arguments reads the query, in which only the given names may stand.
func arguments(r *http.Request, names ...string) (url.Values, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("arguments: %v", err)}
	}
	left := len(values)
	for _, name := range names {
		if list, ok := values[name]; ok {
			if left--; len(list) > 1 {
				return nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("argument %q is given twice", name)}
			}
		}
	}
	if left > 0 {
		return nil, &Failure{Code: BadRequest, Text: fmt.Sprintf("unknown argument in %q", r.URL.RawQuery)}
	}
	return values, nil
}

// maxPatience bounds wait=.
const maxPatience = time.Minute

// write reads how a change is asked for: the argument wait, as a time, 0 for not
// at all; why, the reason; the field X-Request-Id; and who asks.
func write(r *http.Request) (Write, error) {
	w := Write{Request: r.Header.Get(headerRequest), If: IfMatch(r.Header), Patience: -1}
	w.Actor, _ = r.Context().Value(userKey{}).(string)
	values, err := arguments(r, "wait", "why")
	if err == nil {
		w.Why = values.Get("why")
		err = checkText("why", w.Why, maxWhy)
	}
	if err != nil {
		return w, err
	}
	if values.Has("wait") {
		w.Patience, err = time.ParseDuration(values.Get("wait"))
		if err != nil || w.Patience < 0 || w.Patience > maxPatience {
			return w, &Failure{Code: BadRequest, Text: fmt.Sprintf("wait=%q is no time from 0 to %s", values.Get("wait"), maxPatience)}
		}
	}
	switch {
	case w.Request == "":
		w.Request = NewRequest()
	case !isRequest(w.Request):
		return w, &Failure{Code: BadRequest, Text: headerRequest + " is not 32 hexadecimal digits"}
	}
	return w, nil
}

// NewRequest returns a name for a write that nobody has used.
func NewRequest() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // it ends the process rather than fail
	return hex.EncodeToString(id[:])
}

// isRequest tells whether text can name a write.
func isRequest(text string) bool {
	id, err := hex.DecodeString(text)
	return err == nil && len(id) == 16 && hex.EncodeToString(id) == text
}
