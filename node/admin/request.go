package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
)

// Request is a request to the admin API, from the control socket or over HTTP.
type Request struct {
	// The server that received the request sets these fields.
	*http.Request
	ResponseHeader http.Header
	Actor          string // the caller, for logs and the change history
	Caller         Caller
	Authorize      func(Right) error // the limits of an api location; nil if only Caller.Role counts

	// The table sets these fields before it calls the handler.
	Params Params
	Write  WriteOptions // only for operations of mode Write
	Status int          // HTTP status of a success; 200 if zero

	// Target is the object of the operation, for the audit log. A handler sets it if the path parameters do not name the object.
	Target string
	// Details says what the operation has done to its target, for the audit log. It is optional.
	Details string
	// OutcomePending, set by a handler that succeeds, leaves the outcome in the audit log open; see Action.InProgress.
	OutcomePending bool

	audit requestAudit
	spec  *Spec
	state State

	tokens   TokenConfirmer   // nil unless the caller has a token
	sessions SessionConfirmer // nil unless the caller has a session
}

// The HTTP headers of the API.
const (
	// HeaderRequestID holds WriteOptions.RequestID. It is not X-Request-Id, which proxies set to values of their own.
	HeaderRequestID    = "Idempotency-Key"
	HeaderCommitIndex  = "X-Weir-Index"         // Raft log index at which a write committed
	HeaderAppliedIndex = "X-Weir-Applied-Index" // last Raft log index that the responding node has applied
	HeaderStale        = "X-Weir-Stale"         // the response is from local state: the node could not catch up with the leader
)

// TryCatchUp waits briefly until this node has applied all acknowledged writes. If it cannot, it marks the response as stale.
func (r *Request) TryCatchUp() {
	if !r.state.TryCatchUp(r.Context()) {
		r.ResponseHeader.Set(HeaderStale, "true")
	}
}

// applyConsistency does what the modes Read and ReadReplicated promise.
func (r *Request) applyConsistency() error {
	level, given := r.Params["consistency"]
	if !given && r.spec.Mode == ReadReplicated {
		r.TryCatchUp()
	}
	switch level {
	case "", "local":
	case "linearizable":
		if err := r.state.CatchUp(r.Context()); err != nil {
			return err
		}
	default:
		return Errorf(BadRequest, "invalid consistency=%q: want local or linearizable", level)
	}
	r.ResponseHeader.Set(HeaderAppliedIndex, strconv.FormatUint(r.state.AppliedIndex(), 10))
	return nil
}

// maxLeaderTimeout limits the "wait" query parameter, which is how long a write waits for a Raft leader.
const maxLeaderTimeout = time.Minute

// parseWriteOptions sets r.Write.
func (r *Request) parseWriteOptions() error {
	r.Write = WriteOptions{
		RequestID:         cmp.Or(r.Header.Get(HeaderRequestID), NewRequestID()),
		Actor:             r.Actor,
		Role:              r.Caller.highestRole(),
		Reason:            r.Params["reason"],
		IfMatch:           ParseIfMatch(r.Header),
		LeaderWaitTimeout: -1,
	}
	if err := ValidatePrintable("reason", r.Write.Reason, MaxChangeReasonLen); err != nil {
		return err
	}
	if text, given := r.Params["wait"]; given {
		wait, err := time.ParseDuration(text)
		if err != nil || wait < 0 || wait > maxLeaderTimeout {
			return Errorf(BadRequest, "invalid wait=%q: want a duration from 0 to %s", text, maxLeaderTimeout)
		}
		r.Write.LeaderWaitTimeout = wait
	}
	return CheckRequestID(r.Write.RequestID)
}

// reportWrite adds the request ID of a write to its result, and its Raft log index to the response's headers.
func (r *Request) reportWrite(result *Result) {
	if r.spec.Mode != Write {
		return
	}
	result.RequestID = r.Write.RequestID
	if result.Index > 0 {
		r.ResponseHeader.Set(HeaderCommitIndex, strconv.FormatUint(result.Index, 10))
	}
}

// decodeBody reads and validates the request body; see Endpoint.
func (r *Request) decodeBody(into any) error {
	err := r.readBody(into)
	if err != nil {
		return err
	}
	if body, ok := into.(interface{ Validate() error }); ok {
		err = body.Validate()
	}
	if err != nil && CodeOf(err) == "" {
		return Errorf(BadRequest, "%v", err)
	}
	return err
}

func (r *Request) readBody(into any) error {
	if _, none := into.(*None); none {
		return nil
	}
	text, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, r.spec.BodyLimit()))
	if errors.As(err, new(*http.MaxBytesError)) {
		return Errorf(TooLarge, "request body is larger than %d bytes", r.spec.BodyLimit())
	}
	if err != nil {
		return Errorf(BadRequest, "cannot read the request body: %v", err)
	}
	if file, ok := into.(*File); ok {
		*file = text
		return nil
	}
	if err := DecodeJSON(text, into); err != nil {
		return Errorf(BadRequest, "%s: %v", invalidJSON, err)
	}
	return nil
}

// DecodeJSON decodes one JSON value and rejects unknown fields.
func DecodeJSON(text []byte, into any) error {
	text, err := config.NormalizeJSON(text)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	err = d.Decode(into)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		return fmt.Errorf("field %q cannot be a %s", wrong.Field[strings.LastIndexByte(wrong.Field, '.')+1:], wrong.Value)
	}
	return err
}

// Size limits, in bytes.
const (
	MaxRequestBodyBytes = 64 << 10 // maximum size of a request body
	MaxChangeReasonLen  = 500      // maximum length of the reason for a change
)

// ValidatePrintable rejects text that is too long or not printable, because it is replicated unchanged and appears in
// the logs and terminals of all nodes. It expects that decoding has already replaced invalid UTF-8 with U+FFFD.
func ValidatePrintable(name, text string, maxLen int) error {
	switch {
	case len(text) > maxLen:
		return Errorf(BadRequest, "%q is longer than %d bytes", name, maxLen)
	case strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		return Errorf(BadRequest, "%q contains a non-printable character: %q", name, text)
	}
	return nil
}

// NeverMatchingETag is an ETag that matches no If-Match header. It is sent when the response body is already outdated by later
// changes.
const NeverMatchingETag = "stale"

// SetETag sets the ETag header, unless tag is empty.
func SetETag(h http.Header, tag string) {
	if tag != "" {
		h.Set("ETag", `"`+tag+`"`)
	}
}

// ParseIfMatch returns the unquoted entity tags of the If-Match header, or nil if the request is unconditional.
func ParseIfMatch(h http.Header) (list []string) {
	for tag := range strings.SplitSeq(strings.Join(h.Values("If-Match"), ","), ",") {
		tag = strings.Trim(tag, " \t")
		if tag == "*" {
			return nil
		} else if tag != "" {
			list = append(list, strings.Trim(strings.TrimPrefix(tag, "W/"), `"`)) // strip W/, because compression turns an ETag into a weak one
		}
	}
	return list
}
