package consensus

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// RequestID identifies a write across retries. The zero value disables deduplication.
type RequestID [16]byte

// String returns the ID in hexadecimal.
func (r RequestID) String() string { return hex.EncodeToString(r[:]) }

// MarshalText encodes the ID in hexadecimal.
func (r RequestID) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText decodes the output of MarshalText.
func (r *RequestID) UnmarshalText(text []byte) error {
	if !isID(string(text)) {
		return fmt.Errorf("request id %q is not 32 hexadecimal digits", text)
	}
	_, err := hex.Decode(r[:], text)
	return err
}

// Code is the reason why a command was rejected.
type Code string

// Result codes. Retrying the same command does not fix a rejection.
const (
	Accepted    Code = ""
	Invalid     Code = "invalid"     // invalid in any state
	Exists      Code = "exists"      // a different object already exists
	Missing     Code = "missing"     // the object does not exist
	Conflict    Code = "conflict"    // the object changed since the caller read it, or is not ready
	Forbidden   Code = "forbidden"   // the identity belongs to another node or a removed one
	Unconfirmed Code = "unconfirmed" // a second node must confirm the DNS answer
	// Outdated means that the command's condition no longer holds. Like Copied, it is decided before the command
	// reaches the log.
	Outdated Code = "outdated"
	// Copied rejects a node that runs on a copy of a running node's data. Reason is the address of the original. The
	// command never reaches the log.
	Copied Code = "copied"
)

// Result is the outcome of a command.
type Result struct {
	Index  uint64 `json:"index"` // log index of the command
	Code   Code   `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"` // error message, if Code is set
}

// refusal is the error with which a Change rejects a command.
type refusal struct {
	code   Code
	reason string
}

func refuse(code Code, format string, args ...any) *refusal {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// Results are cached to deduplicate retries, limited by age and by count.
const (
	resultTTL  = 10 * time.Minute
	maxResults = 10_000
)

type cachedResult struct {
	Request RequestID `json:"request"`
	At      int64     `json:"at"` // log time
	Result  Result    `json:"result"`
}

// resultCache holds the results of recent requests. It is immutable: with and withoutOldest return new caches.
type resultCache struct {
	indexByRequest table[string, uint64] // request ID to log index
	byIndex        table[uint64, cachedResult]
	count          int
}

// newResultCache builds a cache from a list, oldest first. It returns false if the list is out of order.
func newResultCache(list []*cachedResult) (r resultCache, ok bool) {
	byRequest := make([]tableEntry[string, uint64], 0, len(list))
	byIndex := make([]tableEntry[uint64, cachedResult], 0, len(list))
	for _, old := range list {
		byRequest = append(byRequest, tableEntry[string, uint64]{string(old.Request[:]), &old.Result.Index})
		byIndex = append(byIndex, tableEntry[uint64, cachedResult]{old.Result.Index, old})
	}
	slices.SortFunc(byRequest, func(a, b tableEntry[string, uint64]) int { return strings.Compare(a.Key, b.Key) })
	return resultCache{tableOf(byRequest), tableOf(byIndex), len(list)}, validEntries(byRequest) && validEntries(byIndex)
}

// lookup returns the result of a request, or nil.
func (r resultCache) lookup(id RequestID) *cachedResult {
	index, ok := r.indexByRequest.Get(string(id[:]))
	if !ok {
		return nil
	}
	old, _ := r.byIndex.Get(index)
	return &old
}

// oldest returns the result with the lowest index, or nil.
func (r resultCache) oldest() *cachedResult {
	for _, old := range r.byIndex.All() {
		return old
	}
	return nil
}

// with returns the cache with next added as the newest result.
func (r resultCache) with(next cachedResult) resultCache {
	index := next.Result.Index
	return resultCache{r.indexByRequest.with(string(next.Request[:]), index), r.byIndex.with(index, next), r.count + 1}
}

// withoutOldest returns the cache without its oldest result.
func (r resultCache) withoutOldest() resultCache {
	old := r.oldest()
	return resultCache{r.indexByRequest.without(string(old.Request[:])), r.byIndex.without(old.Result.Index), r.count - 1}
}

// Result returns the result of a recent request.
func (s *State) Result(id RequestID) (Result, bool) {
	if old := s.results.lookup(id); old != nil && s.now-old.At < resultTTL.Milliseconds() {
		return old.Result, true
	}
	return Result{}, false
}

// expireResults drops results older than resultTTL.
func (d *draft) expireResults() {
	for old := d.results.oldest(); old != nil && d.now-old.At >= resultTTL.Milliseconds(); old = d.results.oldest() {
		d.results = d.results.withoutOldest()
	}
}

func (d *draft) cacheResult(id RequestID, r Result) {
	if id == (RequestID{}) {
		return
	}
	if d.results.count == maxResults {
		d.results = d.results.withoutOldest()
	}
	d.results = d.results.with(cachedResult{Request: id, At: d.now, Result: r})
}
