package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/loopback"
)

// aRecords returns n A records for a name.
func aRecords(name string, n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("%s 60 IN A 10.%d.%d.%d", name, i>>16&255, i>>8&255, i&255))
	}
	return list
}

// cnameChain returns a chain of n CNAME records that ends at 10.0.0.1.
func cnameChain(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("c%d.example. 60 IN CNAME c%d.example.", i, i+1))
	}
	return append(list, fmt.Sprintf("c%d.example. 60 IN A 10.0.0.1", n))
}

func lookupString(t *testing.T, r *discovery.Resolver, host string, conf *config.Resolver) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	addrs, err := r.Lookup(ctx, host, conf)
	if err != nil {
		return err.Error()
	}
	return strings.Trim(fmt.Sprint(addrs), "[]")
}

func TestLookup(t *testing.T) {
	t.Parallel()
	type script map[string]dnstest.Response // by type
	for _, c := range []struct {
		name   string
		script script
		host   string // a.example by default
		conf   config.Resolver
		want   string
	}{
		{"one address", script{"A": {Records: []string{"a.example. 60 IN A 10.0.0.1"}}}, "", config.Resolver{}, "10.0.0.1"},
		{"both families", script{
			"A":    {Records: []string{"a.example. 60 IN A 10.0.0.1"}},
			"AAAA": {Records: []string{"a.example. 60 IN AAAA 2001:db8::1"}},
		}, "", config.Resolver{}, "10.0.0.1 2001:db8::1"},
		{"ipv6=off", script{
			"A":    {Records: []string{"a.example. 60 IN A 10.0.0.1"}},
			"AAAA": {Records: []string{"a.example. 60 IN AAAA 2001:db8::1"}},
		}, "", config.Resolver{NoIPv6: true}, "10.0.0.1"},
		{"ipv4=off", script{
			"A":    {Records: []string{"a.example. 60 IN A 10.0.0.1"}},
			"AAAA": {Records: []string{"a.example. 60 IN AAAA 2001:db8::1"}},
		}, "", config.Resolver{NoIPv4: true}, "2001:db8::1"},
		{"sorted, each once", script{"A": {Shuffle: true, Records: []string{
			"a.example. 60 IN A 10.0.0.3", "a.example. 60 IN A 10.0.0.1", "a.example. 60 IN A 10.0.0.2", "a.example. 60 IN A 10.0.0.1",
		}}}, "", config.Resolver{}, "10.0.0.1 10.0.0.2 10.0.0.3"},
		{"upper case and final dot", script{"A": {Records: []string{"a.example. 60 IN A 10.0.0.1"}}}, "A.Example.", config.Resolver{}, "10.0.0.1"},
		{"unknown name", script{}, "no.example", config.Resolver{}, "3: Host not found"},
		{"name without addresses", script{"A": {}, "AAAA": {}}, "", config.Resolver{}, "3: Host not found"},
		{"no host's name", script{}, "a b", config.Resolver{}, "3: Host not found"},
		{"empty label", script{}, "a..example", config.Resolver{}, "3: Host not found"},
		{"long label", script{}, strings.Repeat("a", 64) + ".example", config.Resolver{}, "3: Host not found"},
		{"server failure", script{"A": {Rcode: dns.RcodeServerFailure}, "AAAA": {Rcode: dns.RcodeServerFailure}}, "", config.Resolver{}, "2: Server failure"},
		{"refused", script{"A": {Rcode: dns.RcodeRefused}, "AAAA": {}}, "", config.Resolver{}, "5: Operation refused"},
		{"one family fails", script{
			"A":    {Records: []string{"a.example. 60 IN A 10.0.0.1"}},
			"AAAA": {Rcode: dns.RcodeServerFailure},
		}, "", config.Resolver{}, "10.0.0.1"},
		{"another id first", script{"A": {
			Records: []string{"a.example. 60 IN A 10.0.0.1"},
			Before:  &dnstest.Response{WrongID: true, Records: []string{"a.example. 60 IN A 10.6.6.6"}},
		}}, "", config.Resolver{}, "10.0.0.1"},
		{"response to another question first", script{"A": {
			Records: []string{"a.example. 60 IN A 10.0.0.1"},
			Before:  &dnstest.Response{WrongQuestion: true, Records: []string{"a.example. 60 IN A 10.6.6.6"}},
		}}, "", config.Resolver{}, "10.0.0.1"},
		{"garbage first", script{"A": {
			Records: []string{"a.example. 60 IN A 10.0.0.1"},
			Before:  &dnstest.Response{Raw: []byte("\x81\x80\x00\x01\xff\xff\x00\x00\x00\x00\xc0\x0c\xc0\x0c")},
		}}, "", config.Resolver{}, "10.0.0.1"},
		{"records of other names", script{"A": {Records: []string{
			"b.example. 60 IN A 10.6.6.6", "a.example. 60 IN A 10.0.0.1",
		}}}, "", config.Resolver{}, "10.0.0.1"},
		{"cut short", script{"A": {Truncated: true, Records: []string{"a.example. 60 IN A 10.0.0.1"}}}, "", config.Resolver{}, "10.0.0.1"},
		{"cut short over TCP too", script{"A": {Truncated: true, TruncatedOverTCP: true, Records: []string{"a.example. 60 IN A 10.0.0.1"}}},
			"", config.Resolver{}, "10.0.0.1"},
		{"referral", script{"A": {Authority: []string{"a.example. 60 IN NS ns.example."}}}, "", config.Resolver{},
			"2: Server failure, a referral instead of an answer"},
		{"no addresses, with name servers", script{"A": {Authority: []string{
			"example. 60 IN NS ns.example.", "example. 60 IN SOA ns.example. mail.example. 1 2 3 4 5",
		}}}, "", config.Resolver{}, "3: Host not found"},
		{"no EDNS", script{"A": {NoEDNS: true, Records: []string{"a.example. 60 IN A 10.0.0.1"}}}, "", config.Resolver{}, "10.0.0.1"},
		{"aliases in one answer", script{"A": {Records: cnameChain(3)}}, "c0.example", config.Resolver{}, "10.0.0.1"},
		{"CNAME chain too long", script{"A": {Records: cnameChain(300)}}, "c0.example", config.Resolver{NoIPv6: true}, "3: Host not found"},
		{"circle of aliases", script{"A": {Records: []string{
			"a.example. 60 IN CNAME b.example.", "b.example. 60 IN CNAME a.example.",
		}}}, "", config.Resolver{NoIPv6: true}, "3: Host not found"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := dnstest.Start(t)
			host := c.host
			if host == "" {
				host = "a.example"
			}
			for qtype, response := range c.script {
				s.On(strings.TrimSuffix(strings.ToLower(host), "."), qtype, response)
			}
			conf := c.conf
			conf.Servers = []string{s.Addr}
			if got := lookupString(t, discovery.New(), host, &conf); got != c.want {
				t.Errorf("got %s, want %s; queries: %q", got, c.want, s.Queries())
			}
		})
	}
}

// If a response omits the end of a CNAME chain, the target is queried.
func TestIncompleteCNAMEChain(t *testing.T) {
	t.Parallel()
	s := dnstest.Start(t)
	s.On("a.example", "A", dnstest.Response{Records: []string{"a.example. 60 IN CNAME b.example."}})
	s.On("b.example", "A", dnstest.Response{Records: []string{"b.example. 60 IN CNAME c.example."}})
	s.On("c.example", "A", dnstest.Response{Records: []string{"c.example. 60 IN A 10.0.0.1"}})
	conf := &config.Resolver{Servers: []string{s.Addr}, NoIPv6: true}
	if got := lookupString(t, discovery.New(), "a.example", conf); got != "10.0.0.1" {
		t.Errorf("got %s; queries %q", got, s.Queries())
	}
}

// A CNAME loop across several responses terminates.
func TestCNAMELoop(t *testing.T) {
	t.Parallel()
	s := dnstest.Start(t)
	s.On("a.example", "A", dnstest.Response{Records: []string{"a.example. 60 IN CNAME b.example."}})
	s.On("b.example", "A", dnstest.Response{Records: []string{"b.example. 60 IN CNAME a.example."}})
	conf := &config.Resolver{Servers: []string{s.Addr}, NoIPv6: true}
	if got := lookupString(t, discovery.New(), "a.example", conf); got != "2: Server failure" {
		t.Errorf("got %s", got)
	}
	if n := len(s.Queries()); n > 16 {
		t.Errorf("got %d queries", n)
	}
}

func TestThousandsOfRecords(t *testing.T) {
	t.Parallel()
	s := dnstest.Start(t)
	s.On("a.example", "A", dnstest.Response{Truncated: true, Records: aRecords("a.example.", 3000)})
	conf := &config.Resolver{Servers: []string{s.Addr}, NoIPv6: true}
	addrs, err := discovery.New().Lookup(t.Context(), "a.example", conf)
	if err != nil || len(addrs) != 1024 {
		t.Errorf("%d addresses, error %v", len(addrs), err)
	}
}

// The next name server is tried when one fails.
func TestFailoverToNextServer(t *testing.T) {
	t.Parallel()
	unused := loopback.FreeAddr(t).String()
	bad := dnstest.Start(t)
	good := dnstest.Start(t)
	bad.On("a.example", "A", dnstest.Response{Rcode: dns.RcodeServerFailure})
	good.On("a.example", "A", dnstest.Response{Records: []string{"a.example. 0 IN A 10.0.0.1"}})
	r := discovery.New()
	conf := &config.Resolver{Servers: []string{unused, bad.Addr, good.Addr}, NoIPv6: true}
	for range 3 { // so that each server is first once
		if got := lookupString(t, r, "a.example", conf); got != "10.0.0.1" {
			t.Fatalf("got %s", got)
		}
	}
	if b, g := len(bad.Queries()), len(good.Queries()); b != 2 || g != 3 {
		t.Errorf("the failing server got %d queries, the other one %d; want 2, 3", b, g)
	}
}

// Concurrent callers for one name share one lookup.
func TestConcurrentLookupsAreShared(t *testing.T) {
	t.Parallel()
	s := dnstest.Start(t)
	hold := make(chan struct{})
	s.On("a.example", "A", dnstest.Response{Hold: hold, Records: []string{"a.example. 0 IN A 10.0.0.1"}})
	conf := &config.Resolver{Servers: []string{s.Addr}, NoIPv6: true}
	r := discovery.New()
	got := make(chan string)
	for range 20 {
		go func() { got <- lookupString(t, r, "a.example", conf) }()
	}
	s.Wait(t, 1)
	// One caller cancels early without affecting the others.
	left := errors.New("left")
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := make(chan error)
	go func() {
		_, err := r.Lookup(ctx, "a.example", conf)
		gone <- err
	}()
	cancel(left)
	if err := <-gone; err != left {
		t.Errorf("the canceled caller got %v", err)
	}
	close(hold)
	for range 20 {
		if text := <-got; text != "10.0.0.1" {
			t.Errorf("got %s", text)
		}
	}
}

func TestTimeout(t *testing.T) {
	t.Parallel()
	s := dnstest.Start(t)
	s.On("a.example", "A", dnstest.Response{Silent: true})
	conf := &config.Resolver{Servers: []string{s.Addr}, NoIPv6: true}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := discovery.New().Lookup(ctx, "a.example", conf)
	if e, ok := errors.AsType[*discovery.Error](err); !ok || e.Code != discovery.TimedOut || e.Error() != "110: Operation timed out" {
		t.Errorf("got %v", err)
	}
}
