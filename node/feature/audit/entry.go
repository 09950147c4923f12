package audit

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weir-lb/weir/node/admin"
)

// Entry is one action in the audit log.
type Entry struct {
	Time    time.Time     `json:"time"`    // when the request arrived, by the clock of Node
	Person  string        `json:"person"`  // empty if the caller is not known
	Role    admin.Role    `json:"role"`    // the caller's
	Source  string        `json:"source"`  // see admin.Caller
	Address string        `json:"address"` // the client's IP address, for a request over the network
	Node    string        `json:"node"`    // the node that received the request
	Action  string        `json:"action"`
	Target  string        `json:"target"`
	Details string        `json:"details,omitempty"`
	Reason  string        `json:"reason"`
	Outcome admin.Outcome `json:"outcome"`
	Error   string        `json:"error"`
	// InProgress means that the action has begun, and that the entry will get its outcome when it ends.
	InProgress bool `json:"in_progress,omitempty"`
	// Count is the number of requests, if the entry stands for several: retries, or repeated refusals.
	Count int    `json:"count,omitempty"`
	ID    string `json:"id"`
	// Authentication says how Person was verified over the network; see admin.Caller.
	Authentication string `json:"authentication,omitempty"`
}

// record is one revision of an Entry. It is immutable once it is in a log. Its JSON form is stored and sent to other nodes
// (docs/internals/formats.md).
type record struct {
	Entry
	Group string `json:"group"` // the records that share a bound
	// Sequence orders the revisions of an entry, and the entries of a group. It is the time in microseconds, but exceeds every
	// earlier one that the node knows, so that a wrong clock cannot make a new record look old.
	Sequence  int64           `json:"sequence"`
	RequestID string          `json:"request_id,omitempty"`
	Digest    string          `json:"digest,omitempty"`     // see admin.Action
	Key       string          `json:"key,omitempty"`        // see admin.Action
	ErrorCode admin.ErrorCode `json:"error_code,omitempty"` // shown instead of Error to those without ErrorRole
	ErrorRole admin.Role      `json:"error_role,omitempty"`

	fingerprint uint64 // identifies the revision; set by normalize
}

// The maximum lengths of a record's fields, in bytes.
const (
	maxNameLen   = 128
	maxTextLen   = 512
	maxReasonLen = 800 // the NGINX Plus API accepts 200 characters
)

// maxSequence leaves room for the successors of any valid record.
const maxSequence = 1 << 62

// normalize makes the fields bounded and printable, and reports whether the record is valid.
func (r *record) normalize() bool {
	for _, name := range []*string{&r.ID, &r.Person, &r.Source, &r.Address, &r.Node, &r.Action, &r.Group, &r.RequestID, &r.Digest, &r.Authentication} {
		*name = cleanText(*name, maxNameLen)
	}
	for _, text := range []*string{&r.Target, &r.Key, &r.Details, &r.Error} {
		*text = cleanText(*text, maxTextLen)
	}
	r.Reason = cleanText(r.Reason, maxReasonLen)
	r.Role = cleanText(r.Role, maxNameLen)
	r.Outcome = cleanText(r.Outcome, maxNameLen)
	r.ErrorCode = cleanText(r.ErrorCode, maxNameLen)
	r.ErrorRole = cleanText(r.ErrorRole, maxNameLen)
	r.Time = r.Time.UTC().Truncate(time.Millisecond)
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", r.ID, r.Sequence, r.Outcome))
	r.fingerprint = binary.BigEndian.Uint64(sum[:])
	hasValidSequence := r.Sequence > 0 && r.Sequence < maxSequence
	hasValidTime := r.Time.Year() >= 0 && r.Time.Year() <= 9999 // others cannot be encoded
	isNamed := r.ID != "" && r.Group != ""
	return isNamed && hasValidSequence && hasValidTime
}

// tokenPattern matches API tokens and join tokens, which people paste in place of a name.
var tokenPattern = regexp.MustCompile(`\bweir(_|\d-)[\w-]{32,}`)

// cleanText returns text on one line, without tokens and unprintable characters, and cut to maxLen bytes.
func cleanText[S ~string](text S, maxLen int) S {
	const ellipsis = "..."
	clean := string(text[:min(len(text), 2*maxLen)])
	if strings.Contains(clean, "weir") {
		clean = tokenPattern.ReplaceAllLiteralString(clean, "(token)")
	}
	clean = strings.Map(func(c rune) rune {
		switch {
		case unicode.IsSpace(c):
			return ' '
		case c == utf8.RuneError || !unicode.IsPrint(c):
			return '?'
		}
		return c
	}, clean)
	if len(clean) > maxLen {
		clean = strings.ToValidUTF8(clean[:maxLen-len(ellipsis)], "") + ellipsis
	}
	return S(strings.Clone(clean)) // do not keep the request's memory alive
}

// maxEncodedSize returns an upper bound of the size of the record as JSON.
func (r *record) maxEncodedSize() int {
	const overhead, longestEscape = 440, len(`\u003c`)
	size := len(r.Role) + len(r.Outcome) + len(r.ErrorCode) + len(r.ErrorRole)
	for _, text := range []string{r.ID, r.Person, r.Source, r.Address, r.Node, r.Action, r.Group, r.RequestID, r.Digest, r.Authentication} {
		size += len(text)
	}
	for _, text := range []string{r.Target, r.Key, r.Details, r.Error, r.Reason} {
		size += len(text)
	}
	return overhead + longestEscape*size
}

// supersedes reports whether r is the better of two revisions of an entry. A success is never taken back.
func (r *record) supersedes(other *record) bool {
	if succeeded := r.Outcome == admin.Succeeded; succeeded != (other.Outcome == admin.Succeeded) {
		return succeeded
	}
	return cmp.Or(cmp.Compare(r.Sequence, other.Sequence), cmp.Compare(r.fingerprint, other.fingerprint)) > 0
}

// view returns the entry as a reader with a role may see it.
func (r *record) view(role admin.Role) Entry {
	e := r.Entry
	if r.Key != "" && role.Includes(admin.RoleOperator) {
		e.Target += " " + r.Key
	}
	if r.ErrorRole != "" && !role.Includes(r.ErrorRole) {
		e.Error = string(r.ErrorCode)
	}
	return e
}
