package acmedns

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/host"
)

const (
	dnsRecordTTL = 10  // TTL of DNS-01 challenge records, in seconds
	tsigFudge    = 300 // seconds of clock skew that the server should accept
)

// NewUpdater returns the Provider that sends dynamic updates, signed with tsigSecret.
func (e Env) NewUpdater(conf *config.DNSProvider, tsigSecret []byte) Provider {
	return func() Session {
		return &updater{conf: conf, tsigSecret: tsigSecret, dial: e.Dialer(), resolver: e.NewResolver()}
	}
}

// updater implements Session. It does not ask a server again that has not responded, so that an outage costs one timeout instead of
// one per name.
type updater struct {
	conf       *config.DNSProvider
	tsigSecret []byte
	dial       host.DialFunc
	resolver   *Resolver
	serverErr  error
}

// Present implements Session.
func (u *updater) Present(ctx context.Context, r Record) (Record, error) {
	return u.update(ctx, r, true)
}

// CleanUp implements Session.
func (u *updater) CleanUp(ctx context.Context, r Record) error {
	_, err := u.update(ctx, r, false)
	return err
}

func (u *updater) update(ctx context.Context, r Record, add bool) (Record, error) {
	name, err := u.updateNameOrAlias(ctx, r.Name, r.Value, add)
	if err != nil {
		return r, fmt.Errorf(`dynamic update of %s at %s failed: %w; check "dns_update" and the server's update policy`,
			strings.TrimSuffix(r.Name, "."), u.conf.Server, err)
	}
	return Record{Name: name, Value: r.Value}, nil
}

// updateNameOrAlias updates the first name in the CNAME chain from name for which the server accepts that. Trying before
// following tells a CNAME record of the name itself, which makes the update fail, from one that a wildcard synthesizes,
// which the new record overrides.
func (u *updater) updateNameOrAlias(ctx context.Context, name, value string, add bool) (updated string, err error) {
	if _, ok := dns.IsDomainName(name); !ok {
		return "", errors.New("the name is too long for DNS")
	}
	for range maxAliases {
		err := u.updateRecord(ctx, name, value, add)
		if err == nil || u.serverErr != nil {
			return name, err
		}
		target, lookupErr := u.lookupCNAME(ctx, name)
		if lookupErr != nil {
			return "", fmt.Errorf("%w, and its CNAME record cannot be looked up: %w", err, lookupErr)
		}
		if target == "" {
			return name, err
		}
		name = target
	}
	return "", errors.New("too many CNAME records")
}

// updateRecord adds or removes one TXT value of name.
func (u *updater) updateRecord(ctx context.Context, name, value string, add bool) error {
	zone, err := u.findZone(ctx, name)
	if err != nil {
		return err
	}
	update := new(dns.Msg).SetUpdate(zone)
	// Without this prerequisite, the server would report success and ignore the record (RFC 2136, 3.4.2.2). Wildcards do
	// not apply to it (1.1.3).
	update.RRsetNotUsed([]dns.RR{&dns.CNAME{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeCNAME}}})
	header := dns.RR_Header{Name: name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: dnsRecordTTL}
	record := []dns.RR{&dns.TXT{Hdr: header, Txt: []string{value}}}
	if add {
		update.Insert(record)
	} else {
		update.Remove(record)
	}
	response, err := u.exchange(ctx, update.SetTsig(u.conf.KeyName, u.conf.Algorithm+".", tsigFudge, time.Now().Unix()))
	switch {
	case response != nil && response.IsTsig() != nil && response.IsTsig().Error != 0:
		return fmt.Errorf("the name server rejected the TSIG signature with %s", dns.RcodeToString[int(response.IsTsig().Error)])
	case response != nil && response.Rcode != dns.RcodeSuccess:
		return fmt.Errorf("the name server responded with error code %s", dns.RcodeToString[response.Rcode])
	}
	return err
}

// findZone returns the server's zone that contains name.
func (u *updater) findZone(ctx context.Context, name string) (string, error) {
	for _, labelStart := range dns.Split(name) {
		ancestor := name[labelStart:]
		response, err := u.exchange(ctx, new(dns.Msg).SetQuestion(ancestor, dns.TypeSOA))
		if err != nil {
			return "", err
		}
		if cnameTarget(response, ancestor) != "" {
			continue // any SOA record is that of the target; an alias is never a zone's apex, so its parent is in the same zone
		}
		for _, record := range append(response.Answer, response.Ns...) {
			if soa, ok := record.(*dns.SOA); ok {
				return soa.Hdr.Name, nil
			}
		}
		return "", fmt.Errorf("the name server is not authoritative for %s (%s)", name, dns.RcodeToString[response.Rcode])
	}
	return "", fmt.Errorf("the name server has no zone for %s", name)
}

// lookupCNAME returns the name for which name is an alias, or "". It asks the resolver unless name is in the server's zones.
func (u *updater) lookupCNAME(ctx context.Context, name string) (string, error) {
	response, err := u.exchange(ctx, new(dns.Msg).SetQuestion(name, dns.TypeCNAME))
	if err != nil {
		return "", err
	}
	if target := cnameTarget(response, name); target != "" || response.Authoritative {
		return target, nil
	}
	return u.resolver.lookupCNAME(ctx, name)
}

// cnameTarget returns the target of the CNAME record for name in a response, or "".
func cnameTarget(response *dns.Msg, name string) string {
	for _, record := range response.Answer {
		if alias, ok := record.(*dns.CNAME); ok && ascii.EqualFold(alias.Hdr.Name, name) {
			return alias.Target
		}
	}
	return ""
}

// exchange sends a message to the server of dns_update. A response with an invalid signature comes with an error.
func (u *updater) exchange(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	if u.serverErr != nil {
		return nil, u.serverErr
	}
	client := dns.Client{
		Timeout:    dnsTimeout,
		TsigSecret: map[string]string{u.conf.KeyName: base64.StdEncoding.EncodeToString(u.tsigSecret)},
	}
	conn, err := u.dial(ctx, "tcp", u.conf.Server)
	if err != nil {
		u.serverErr = err
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })() // the DNS client observes ctx's deadline but not its cancellation
	response, _, err := client.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn})
	if errors.As(err, new(net.Error)) {
		u.serverErr = err
	}
	return response, err
}
