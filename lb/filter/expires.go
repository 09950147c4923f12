package filter

import (
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// newExpiresFilter returns the filter for expires, which replaces the upstream's Expires and Cache-Control headers.
func newExpiresFilter(conf *config.Settings, table *variable.Table) (f Filter, err error) {
	var text *variable.Template
	switch conf.Expires.Kind {
	case config.ExpiresOff:
		return f, nil
	case config.ExpiresVariable:
		text, err = variable.CompileConfig(table, conf.Expires.Value)
		if err != nil {
			return f, err
		}
	}
	f.FilterHeader = func(r *request.Request) {
		p := &r.Response
		if !statusAllowsAddHeader(p.Status) || p.IsCachingForbidden() {
			return
		}
		x, ok := computeExpiry(conf.Expires, text.Value(r), time.Now(), p.ModTime())
		if !ok {
			return
		}
		p.RemoveAgeAndCachedDate()
		p.Set(request.HeaderExpires, r.Arena().CommitScratch(http1.AppendDate(r.Arena().Scratch(), x.expires)))
		p.Set(request.HeaderCacheControl, r.Arena().CommitScratch(x.appendCacheControl(r.Arena().Scratch())))
	}
	return f, nil
}

// expiryHeaders holds the header values that the expires directive sets.
type expiryHeaders struct {
	expires time.Time // for the Expires header
	maxAge  int64     // for Cache-Control, in seconds; -1 means no-cache
}

func (x expiryHeaders) appendCacheControl(dst []byte) []byte {
	if x.maxAge < 0 {
		return append(dst, "no-cache"...)
	}
	return strconv.AppendInt(append(dst, "max-age="...), x.maxAge, 10)
}

// Fixed values for expires. "epoch" is one second after the Unix epoch, because some clients treat zero as no date.
// "max" is ten years.
const (
	expiresEpochSeconds = 1
	expiresMaxSeconds   = 10 * 365 * 24 * 60 * 60
)

// computeExpiry evaluates an expires directive. modified is the response's Last-Modified time, or zero if unknown. For
// ExpiresVariable, text is the expanded value. ok is false if the directive is off.
func computeExpiry(e config.Expires, text []byte, now, modified time.Time) (x expiryHeaders, ok bool) {
	if e.Kind == config.ExpiresVariable {
		if len(text) == 0 {
			return x, false
		}
		e, ok = config.ParseExpires(string(text), e.Modified)
		if !ok {
			return x, false
		}
	}
	switch e.Kind {
	case config.ExpiresOff:
		return x, false
	case config.ExpiresEpoch:
		return expiryHeaders{time.Unix(expiresEpochSeconds, 0).UTC(), -1}, true
	case config.ExpiresMax:
		return expiryHeaders{time.Date(2037, time.December, 31, 23, 55, 55, 0, time.UTC), expiresMaxSeconds}, true
	case config.ExpiresDaily:
		at := nextTimeOfDay(now, e.Time)
		return expiryHeaders{at, int64(at.Sub(now.Truncate(time.Second)) / time.Second)}, true
	}
	from := now
	if e.Kind == config.ExpiresAfterModified && !modified.IsZero() && e.Time != 0 {
		from = modified
	}
	at := from.Add(e.Time)
	age := at.Unix() - now.Unix()
	if e.Time < 0 || age < 0 {
		return expiryHeaders{at.UTC(), -1}, true
	}
	return expiryHeaders{at.UTC(), age}, true
}

func nextTimeOfDay(now time.Time, ofDay time.Duration) time.Time {
	year, month, day := now.Date()
	s := int(ofDay / time.Second)
	at := time.Date(year, month, day, 0, 0, s, 0, now.Location())
	if !at.After(now) {
		at = time.Date(year, month, day+1, 0, 0, s, 0, now.Location())
	}
	return at.UTC()
}
