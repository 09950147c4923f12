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

// HTTP headers of the protocol.
const (
	headerIndex     = "X-Weir-Index"         // log index at which a write committed
	headerApplied   = "X-Weir-Applied-Index" // applied index of the responding node
	headerRequestID = "X-Request-Id"         // idempotency key; see WriteOptions.RequestID
)

// HeaderStale marks a response that comes from local state because the node could not catch up with the leader.
const HeaderStale = "X-Weir-Stale"

// StaleETag matches no state. It tags a response that later changes have already superseded.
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

// decode reads one JSON value and rejects unknown fields.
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

// writeJSON sends a JSON response. It ignores write errors, which mean that the client has disconnected.
func writeJSON(w http.ResponseWriter, status int, resp any) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(resp); err != nil {
		status = http.StatusInternalServerError
		body.Reset()
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes())
}

// parseQuery parses the query string. It rejects repeated parameters and those that are not in names.
func parseQuery(r *http.Request, names ...string) (url.Values, error) {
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

// maxWait limits the query parameter wait.
const maxWait = time.Minute

// parseWriteOptions reads the options of a write: the query parameters wait (a duration; 0 means do not wait) and why
// (the reason), the X-Request-Id and If-Match headers, and the calling user.
func parseWriteOptions(r *http.Request) (WriteOptions, error) {
	w := WriteOptions{RequestID: r.Header.Get(headerRequestID), IfMatch: IfMatch(r.Header), LeaderTimeout: -1}
	w.Actor, _ = r.Context().Value(userKey{}).(string)
	values, err := parseQuery(r, "wait", "why")
	if err == nil {
		w.Reason = values.Get("why")
		err = checkText("why", w.Reason, maxReasonLen)
	}
	if err != nil {
		return w, err
	}
	if values.Has("wait") {
		w.LeaderTimeout, err = time.ParseDuration(values.Get("wait"))
		if err != nil || w.LeaderTimeout < 0 || w.LeaderTimeout > maxWait {
			return w, &Failure{Code: BadRequest, Text: fmt.Sprintf("wait=%q is no time from 0 to %s", values.Get("wait"), maxWait)}
		}
	}
	switch {
	case w.RequestID == "":
		w.RequestID = NewRequestID()
	case !isRequestID(w.RequestID):
		return w, &Failure{Code: BadRequest, Text: headerRequestID + " is not 32 hexadecimal digits"}
	}
	return w, nil
}

// NewRequestID returns a random request ID for a write.
func NewRequestID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // crashes the process rather than return an error
	return hex.EncodeToString(id[:])
}

// isRequestID reports whether text is a valid request ID.
func isRequestID(text string) bool {
	id, err := hex.DecodeString(text)
	return err == nil && len(id) == 16 && hex.EncodeToString(id) == text
}
