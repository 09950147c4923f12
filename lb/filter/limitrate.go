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
func newLimitRateFilter(conf *config.Settings, table *variable.Table) (Filter, error) {
	f := Filter{WrapBodyWriter: func(r *request.Request, next request.ResponseWriter) request.ResponseWriter {
		if r.LimitRateBytesPerSec <= 0 || r.Explanation != nil {
			return next
		}
		return &rateLimitedWriter{ResponseWriter: next, r: r}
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
	f.FilterHeader = func(r *request.Request) {
		if !r.LimitRateOverridden {
			r.LimitRateBytesPerSec, _ = config.ParseSize(string(rate.Value(r))) // an invalid size counts as 0
		}
		r.LimitRateAfterBytes, _ = config.ParseSize(string(after.Value(r)))
	}
	return f, nil
}

// ratePacer keeps one response within limit_rate. As in nginx, the number of bytes allowed, headers included, grows
// with the time since the request started, and each chunk is followed by a pause proportional to its size.
type ratePacer struct {
	pauseUntil time.Duration // no data is sent before this time, measured from the start of the request
}

// bytesAllowedNow returns how many of n bytes may be sent now, or how long to wait before calling it again. elapsed is the
// time since the request started, and sent is the byte count so far.
func (p *ratePacer) bytesAllowedNow(r *request.Request, elapsed time.Duration, sent int64, n int) (chunk int, wait time.Duration) {
	if elapsed < p.pauseUntil {
		return 0, p.pauseUntil - elapsed
	}
	rate := float64(r.LimitRateBytesPerSec)
	budget := rate*(elapsed+time.Second).Seconds() - float64(sent-r.LimitRateAfterBytes)
	if budget < 1 {
		return 0, time.Duration((1-budget)/rate*float64(time.Second)) + time.Millisecond
	}
	return int(min(budget, float64(n), math.MaxInt32)), 0
}

// recordSent schedules the pause after a chunk, given the byte counts before and after it. Bytes within
// limit_rate_after do not count, and pauses under a millisecond are skipped.
func (p *ratePacer) recordSent(r *request.Request, elapsed time.Duration, before, after int64) {
	counted := max(after-r.LimitRateAfterBytes, 0) - max(before-r.LimitRateAfterBytes, 0)
	p.pauseUntil = elapsed + time.Duration(float64(counted)/float64(r.LimitRateBytesPerSec)*1000)*time.Millisecond
}

// rateLimitedWriter is a ResponseWriter that sends the body no faster than limit_rate. It flushes after every chunk.
type rateLimitedWriter struct {
	request.ResponseWriter
	r     *request.Request
	pacer ratePacer
}

// sendPaced sends n bytes in rate-limited chunks.
func (o *rateLimitedWriter) sendPaced(n int64, send func(n int64) error) error {
	r := o.r
	sent := func() int64 { return r.Response.HeaderBytesSent + r.Response.BodyBytesSent }
	for n > 0 && !r.Response.NoBody {
		before := sent()
		chunk, wait := o.pacer.bytesAllowedNow(r, time.Since(r.Start), before, int(n))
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

func (o *rateLimitedWriter) Write(p []byte) error {
	return o.sendPaced(int64(len(p)), func(n int64) error {
		chunk := p[:n]
		p = p[n:]
		return o.ResponseWriter.Write(chunk)
	})
}

// TryWrite implements request.ResponseWriter. Bytes within limit_rate_after are not delayed.
func (o *rateLimitedWriter) TryWrite(p []byte) (behind bool, err error) {
	if o.r.Response.BodyBytesSent+int64(len(p)) <= o.r.LimitRateAfterBytes {
		return o.ResponseWriter.TryWrite(p)
	}
	return false, o.Write(p)
}

func (o *rateLimitedWriter) SendFile(f *os.File, offset, n int64) error {
	return o.sendPaced(n, func(n int64) error {
		offset += n
		return o.ResponseWriter.SendFile(f, offset-n, n)
	})
}

// Splice implements request.ResponseWriter. It splices nothing, because the kernel would not enforce the rate.
func (o *rateLimitedWriter) Splice(*wire.Socket, int64, time.Duration) (done wire.SpliceResult) {
	return done
}
