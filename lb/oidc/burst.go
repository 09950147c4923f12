package oidc

import (
	"hash/crc32"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// Tabs that load at once do not see each other's cookies. If each got its own, their sum could exceed the limit of a request header, and
// the browser would get status 400 until they expire. So a client's later logins share a few cookie names, and replace each other.

const (
	// A client gets at most maxBurstBytes of cookies with their own names per burstPeriod.
	maxBurstBytes = 3072
	burstPeriod   = time.Minute

	numSharedCookieNames = 4
)

// burstMeter estimates how many bytes of login cookies each client has recently got. Clients that it confuses only use the shared
// names earlier.
type burstMeter struct {
	emptyAt  [1024]atomic.Int64 // leaky buckets, in Unix nanoseconds
	nextName atomic.Uint32
}

// admit reports whether the client of r may get another cookie of the given size, and counts it if so.
func (m *burstMeter) admit(r *request.Request, size int) bool {
	userAgent, _ := r.Header.Find([]byte("User-Agent"))
	bucket := &m.emptyAt[crc32.ChecksumIEEE(slices.Concat(r.ClientAddrText, userAgent))%uint32(len(m.emptyAt))]
	now := r.Start.UnixNano()
	for {
		old := bucket.Load()
		next := max(old, now) + int64(size)*int64(burstPeriod/maxBurstBytes)
		if next > now+int64(burstPeriod) {
			return false
		}
		if bucket.CompareAndSwap(old, next) {
			return true
		}
	}
}

func (p *Provider) sharedCookieName(i uint32) string {
	return p.attemptCookiePrefix() + strconv.Itoa(int(i%numSharedCookieNames))
}

// nextSharedCookieName returns the shared names in turn, but prefers one that the browser does not use.
func (p *Provider) nextSharedCookieName(r *request.Request) (name string) {
	first := p.burst.nextName.Add(1)
	for i := range uint32(numSharedCookieNames) {
		name = p.sharedCookieName(first + i)
		if _, isTaken := r.Cookie(name); !isTaken {
			break
		}
	}
	return name
}
