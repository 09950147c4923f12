package discovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/tick"
)

// cuttingServer answers like Consul: in random order, and over UDP with what fits, without the TC bit.
type cuttingServer struct {
	mu         sync.Mutex
	first, end int    // the range of instances
	udpLimit   int    // the maximum number of records over UDP; 0 leaves it to the packet size
	tcp        string // "", "refuse", "drop" or "slow"
	tcpQueries int
	rng        *rand.Rand
	sizes      []int // the number of records in each update
	err        error // of the last update
}

func (s *cuttingServer) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *cuttingServer) respond(q *dns.Msg, maxRecords, maxSize int) *dns.Msg {
	m := new(dns.Msg).SetReply(q).SetEdns0(ednsUDPSize, false)
	m.Compress = true
	question := q.Question[0]
	if strings.Contains(question.Name, ".node.") {
		return m.SetRcode(q, dns.RcodeServerFailure) // the addresses of targets come with the SRV records
	}
	for _, i := range s.rng.Perm(s.end - s.first) {
		before := *m
		a := &dns.A{Hdr: dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(10, 0, 0, byte(s.first+i))}
		if question.Qtype == dns.TypeSRV {
			a.Hdr.Name = fmt.Sprintf("n%d.node.dc1.consul.", s.first+i)
			header := dns.RR_Header{Name: question.Name, Rrtype: dns.TypeSRV, Class: dns.ClassINET}
			m.Answer = append(m.Answer, &dns.SRV{Hdr: header, Port: 80, Target: a.Hdr.Name})
			m.Extra = append(m.Extra, a)
		} else {
			m.Answer = append(m.Answer, a)
		}
		if (maxRecords > 0 && len(m.Answer) > maxRecords) || (maxSize > 0 && m.Len() > maxSize) {
			return &before
		}
	}
	return m
}

func (s *cuttingServer) exchangeTCP(ctx context.Context, _ string, q *dns.Msg) (*dns.Msg, error) {
	var behavior string
	var m *dns.Msg
	s.change(func() {
		s.tcpQueries++
		behavior = s.tcp
		m = s.respond(q, 0, 0)
	})
	switch behavior {
	case "refuse":
		return nil, errors.New("connection refused")
	case "drop":
		<-ctx.Done()
		return nil, ctx.Err()
	case "slow":
		tick.Sleep(ctx, 300*time.Millisecond)
	}
	return m, nil
}

// watch follows the name until the test ends.
func (s *cuttingServer) watch(t *testing.T, service string, stored ...config.Record) {
	s.rng = rand.New(rand.NewPCG(1, 2))
	r := New()
	r.exchangeTCP = s.exchangeTCP
	r.exchange = func(_ context.Context, _ string, q *dns.Msg) (m *dns.Msg, _ error) {
		s.change(func() { m = s.respond(q, s.udpLimit, ednsUDPSize) })
		return m, nil
	}
	q := config.Query{
		Question: config.Question{Host: "web.service.consul", Service: service},
		Resolver: &config.Resolver{Servers: []string{"ns"}, NoIPv6: true},
		Timeout:  5 * time.Second,
		Stored:   stored,
	}
	t.Cleanup(r.Watch(q, func(u WatchUpdate) {
		s.change(func() {
			s.sizes = append(s.sizes, numAddrs(u))
			s.err = u.Err
		})
	}))
}

func numAddrs(u WatchUpdate) (n int) {
	for _, r := range u.Records {
		n += len(r.Addrs)
	}
	return n
}

// after returns the sizes of the updates within some time.
func (s *cuttingServer) after(d time.Duration) (sizes []int) {
	time.Sleep(d) // simulated time
	synctest.Wait()
	s.change(func() {
		sizes = s.sizes
		s.sizes = nil
	})
	return sizes
}

func (s *cuttingServer) expect(t *testing.T, d time.Duration, want ...int) {
	t.Helper()
	if got := s.after(d); !slices.Equal(got, want) {
		t.Errorf("the updates have %v servers, want %v", got, want)
	}
}

func TestNearlyFullAnswerIsCompletedOverTCP(t *testing.T) {
	t.Parallel()
	for _, service := range []string{"", "."} {
		synctest.Test(t, func(t *testing.T) {
			s := &cuttingServer{end: 100}
			s.watch(t, service)
			s.expect(t, 3*time.Second, 100)
			s.change(func() { s.end = 99 })
			s.expect(t, 2*time.Second, 99)
			s.change(func() { s.tcp = "refuse" })
			s.expect(t, 7*time.Second, 99, 99) // an update for the missing answers precedes the one for the timeout
			if s.err == nil {
				t.Error("the failure is not reported")
			}
			s.change(func() { s.end = 5 }) // which fits
			s.expect(t, 3*time.Second, 5)
		})
	}
}

func TestChangingAnswerIsCompletedOverTCP(t *testing.T) {
	t.Parallel()
	for _, service := range []string{"", "."} {
		synctest.Test(t, func(t *testing.T) {
			s := &cuttingServer{end: 3, udpLimit: 3}
			s.watch(t, service)
			s.expect(t, 5*time.Second, 3)
			if s.tcpQueries > 0 {
				t.Errorf("%d queries over TCP for a small, constant answer", s.tcpQueries)
			}
			s.change(func() { s.end = 10 })
			s.expect(t, 20*time.Second, 10)
		})
	}
}

func TestAnswerShorterThanStoredIsCompletedOverTCP(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &cuttingServer{end: 10, udpLimit: 3, tcp: "slow"}
		s.watch(t, "", config.Record{Addrs: answerOf("abcdefghij").addrs})
		s.expect(t, 3*time.Second, 10)
	})
}

func TestLateTCPAnswerCausesRefresh(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &cuttingServer{end: 100, tcp: "slow"}
		s.watch(t, "")
		if got := s.after(3 * time.Second); len(got) != 2 || got[1] != 100 {
			t.Errorf("the updates have %v servers", got)
		}
	})
}

func TestNameServerWithoutTCPDelaysNoChange(t *testing.T) {
	t.Parallel()
	for behavior, firstWait := range map[string]time.Duration{"refuse": 0, "drop": firstTCPWait} {
		synctest.Test(t, func(t *testing.T) {
			s := &cuttingServer{end: 70, tcp: behavior}
			s.watch(t, "")
			s.expect(t, firstWait, 70)
			for range 25 {
				s.change(func() {
					s.first++
					s.end++
				})
				s.expect(t, minRefreshInterval, 70)
			}
			if s.err != nil || (behavior == "drop" && s.tcpQueries > 3) {
				t.Errorf("%s: error %v, %d queries over TCP", behavior, s.err, s.tcpQueries)
			}
		})
	}
}
