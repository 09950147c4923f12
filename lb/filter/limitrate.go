package filter

import (
	"math"
	"os"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// newLimitRateFilter returns the filter for limit_rate and limit_rate_after. `set $limit_rate` and X-Accel-Limit-Rate
// override the configured rate.
func newLimitRateFilter(conf *config.Location, table *variable.Table) (Filter, error) {
	f := Filter{Body: func(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
		if r.RateLimit <= 0 {
			return next
		}
		return &rateLimitedOut{ResponseWriter: next, r: r}
	}}
	if conf.LimitRate.IsZero() && conf.LimitRateAfter.IsZero() {
		return f, nil
	}
	rate, err := variable.CompileConfig(table, conf.LimitRate)
	if err != nil {
		return f, err
	}
	after, err := variable.CompileConfig(table, conf.LimitRateAfter)
	if err != nil {
		return f, err
	}
	f.Header = func(r *request.Request) {
		if !r.RateOverridden {
			r.RateLimit, _ = config.ParseSize(string(rate.Value(r))) // an invalid size counts as 0
		}
		r.RateAfter, _ = config.ParseSize(string(after.Value(r)))
	}
	return f, nil
}

// pacer keeps one response within limit_rate. As in nginx, the budget grows with the time since the request started and
// includes header bytes, and each chunk is followed by a pause proportional to its size.
type pacer struct {
	pauseUntil time.Duration // relative to the start of the request
}

// allowance returns how many of n bytes may be sent now, or how long to wait before calling it again. elapsed is the
// time since the request started, and sent is the byte count so far.
func (p *pacer) allowance(r *request.Request, elapsed time.Duration, sent int64, n int) (chunk int, wait time.Duration) {
	if elapsed < p.pauseUntil {
		return 0, p.pauseUntil - elapsed
	}
	rate := float64(r.RateLimit)
	budget := rate*(elapsed+time.Second).Seconds() - float64(sent-r.RateAfter)
	if budget < 1 {
		return 0, time.Duration((1-budget)/rate*float64(time.Second)) + time.Millisecond
	}
	return int(min(budget, float64(n), math.MaxInt32)), 0
}

// recordSent schedules the pause after a chunk, given the byte counts before and after it. Bytes within
// limit_rate_after do not count, and pauses under a millisecond are skipped.
func (p *pacer) recordSent(r *request.Request, elapsed time.Duration, before, after int64) {
	counted := max(after-r.RateAfter, 0) - max(before-r.RateAfter, 0)
	p.pauseUntil = elapsed + time.Duration(float64(counted)/float64(r.RateLimit)*1000)*time.Millisecond
}

// rateLimitedOut is an Out that sends the body no faster than limit_rate. It flushes after every chunk.
type rateLimitedOut struct {
	request.ResponseWriter
	r     *request.Request
	pacer pacer
}

// sendPaced sends n bytes in rate-limited chunks.
func (o *rateLimitedOut) sendPaced(n int64, send func(n int64) error) error {
	r := o.r
	sent := func() int64 { return r.Response.HeaderBytes + r.Response.BodySent }
	for n > 0 && !r.Response.NoBody {
		before := sent()
		chunk, wait := o.pacer.allowance(r, time.Since(r.Start), before, int(n))
		if chunk == 0 {
			if err := o.Pause(wait); err != nil {
				return err
			}
			continue
		}
		if err := send(int64(chunk)); err != nil {
			return err
		}
		if err := o.Flush(); err != nil {
			return err
		}
		o.pacer.recordSent(r, time.Since(r.Start), before, sent())
		n -= int64(chunk)
	}
	return nil
}

// Write implements request.ResponseWriter.
func (o *rateLimitedOut) Write(p []byte) error {
	return o.sendPaced(int64(len(p)), func(n int64) error {
		chunk := p[:n]
		p = p[n:]
		return o.ResponseWriter.Write(chunk)
	})
}

// TryWrite implements request.ResponseWriter. Bytes within limit_rate_after are not delayed.
func (o *rateLimitedOut) TryWrite(p []byte) (behind bool, err error) {
	if o.r.Response.BodySent+int64(len(p)) <= o.r.RateAfter {
		return o.ResponseWriter.TryWrite(p)
	}
	return false, o.Write(p)
}

// SendFile implements request.ResponseWriter.
func (o *rateLimitedOut) SendFile(f *os.File, offset, n int64) error {
	return o.sendPaced(n, func(n int64) error {
		offset += n
		return o.ResponseWriter.SendFile(f, offset-n, n)
	})
}

// Splice implements request.ResponseWriter. It splices nothing, because the kernel would not enforce the rate.
func (o *rateLimitedOut) Splice(*wire.Socket, int64, time.Duration) (done wire.SpliceResult) {
	return done
}
