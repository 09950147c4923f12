package acmedns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	queryTimeout = 2 * time.Second
	// uncheckedDelay is the time that a record gets to reach the servers that cannot be asked.
	uncheckedDelay   = 10 * time.Second
	minCheckInterval = 250 * time.Millisecond
	maxCheckInterval = 5 * time.Second
	// Limits against a zone that names many servers.
	maxNameServers    = 13
	maxAddrsPerServer = 2
	maxUDPSize        = 1232
)

// MissingError means that an authoritative server answers without a record.
type MissingError struct{ Name, Server string }

// Error implements error.
func (e *MissingError) Error() string {
	return fmt.Sprintf("the authoritative name server %s lacks the TXT record of %s", e.Server, e.Name)
}

// Checker asks authoritative servers for the records of one order. It does not ask a server again that has not answered. It is not
// safe for concurrent use.
type Checker struct {
	// Unchecked is why some servers could not be asked, or nil. As a node may have no route to them, this is no reason to fail.
	Unchecked error

	dial          host.DialFunc
	resolver      *Resolver
	port          uint16
	serversByName map[string][]string     // the host names of a record's servers
	addrsByServer map[string][]netip.Addr // empty for a server that has not answered
}

// NewChecker returns a Checker that finds the servers with the resolver.
func (e Env) NewChecker() *Checker {
	return &Checker{
		dial:          e.Host.Dialer(net.Dialer{Timeout: queryTimeout}),
		resolver:      e.NewResolver(),
		port:          53,
		serversByName: map[string][]string{},
		addrsByServer: map[string][]netip.Addr{},
	}
}

// Await waits until all servers that answer have the records. It returns a *MissingError after the timeout, or the error of ctx.
func (c *Checker) Await(ctx context.Context, records []Record, timeout time.Duration) error {
	start := time.Now()
	for len(records) > 0 {
		r := records[0]
		err := c.check(ctx, r.Name, func(value string) bool { return value == r.Value })
		if err == nil {
			records = records[1:]
			continue
		}
		elapsed := time.Since(start)
		if elapsed >= timeout {
			return err
		}
		if !tick.Sleep(ctx, min(max(elapsed/4, minCheckInterval), maxCheckInterval, timeout-elapsed)) {
			return ctx.Err()
		}
	}
	if c.Unchecked != nil {
		tick.Sleep(ctx, min(uncheckedDelay, timeout)-time.Since(start))
	}
	return ctx.Err()
}

// Check returns a *MissingError if a server has no matching TXT value for name or, if that is an alias, for its target.
func (c *Checker) Check(ctx context.Context, name string, matches func(value string) bool) error {
	return c.check(ctx, c.resolver.followAliases(ctx, name), matches)
}

func (c *Checker) check(ctx context.Context, name string, matches func(value string) bool) error {
	for _, server := range c.serversOf(ctx, name) {
		if values, answered := c.queryServer(ctx, server, name); answered && !slices.ContainsFunc(values, matches) {
			return &MissingError{Name: name, Server: server}
		}
	}
	return nil
}

func (c *Checker) serversOf(ctx context.Context, name string) []string {
	if _, known := c.serversByName[name]; !known {
		servers, err := c.resolver.lookupNameServers(ctx, name)
		if err != nil {
			c.Unchecked = fmt.Errorf("cannot look up the name servers of %s: %w", name, err)
		}
		c.serversByName[name] = servers[:min(len(servers), maxNameServers)]
	}
	return c.serversByName[name]
}

// queryServer returns the TXT values from the first address of a server that answers.
func (c *Checker) queryServer(ctx context.Context, server, name string) (values []string, answered bool) {
	addrs, known := c.addrsByServer[server]
	if known && len(addrs) == 0 {
		return nil, false
	}
	var err error
	if !known {
		addrs, err = c.resolver.lookupAddrs(ctx, server)
		if len(addrs) > maxAddrsPerServer {
			addrs = []netip.Addr{addrs[0], addrs[len(addrs)-1]} // one of each family, if it has both
		}
	}
	for i, addr := range addrs {
		values, err = c.queryTXT(ctx, netip.AddrPortFrom(addr, c.port), name)
		if err == nil {
			c.addrsByServer[server] = addrs[i:]
			return values, true
		}
	}
	if err == nil {
		err = errors.New("it has no address")
	}
	c.addrsByServer[server] = nil
	c.Unchecked = fmt.Errorf("cannot ask the name server %s for %s: %w", server, name, err)
	return nil, false
}

// queryTXT asks an authoritative server, and repeats the query over TCP if the UDP response is lost or truncated.
func (c *Checker) queryTXT(ctx context.Context, server netip.AddrPort, name string) (values []string, err error) {
	query := new(dns.Msg).SetQuestion(name, dns.TypeTXT).SetEdns0(maxUDPSize, false)
	query.RecursionDesired = false
	response, err := c.exchange(ctx, "udp", server, query)
	if err != nil || response.Truncated {
		response, err = c.exchange(ctx, "tcp", server, query)
	}
	if err != nil {
		return nil, err
	}
	if !response.Authoritative {
		return nil, fmt.Errorf("its response is not authoritative (%s)", dns.RcodeToString[response.Rcode])
	}
	for _, record := range response.Answer {
		if txt, ok := record.(*dns.TXT); ok && ascii.EqualFold(txt.Hdr.Name, name) {
			values = append(values, strings.Join(txt.Txt, ""))
		}
	}
	return values, nil
}

func (c *Checker) exchange(ctx context.Context, network string, server netip.AddrPort, query *dns.Msg) (*dns.Msg, error) {
	conn, err := c.dial(ctx, network, server.String())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := dns.Client{Timeout: queryTimeout}
	response, _, err := client.ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
	return response, err
}
