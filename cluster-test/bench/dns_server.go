package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/internal/testing/process"
)

const (
	dnsService = "web"
	dnsZone    = "service.test"
	// negativeTTL, in seconds, outlasts a round: a proxy that caches a missing A record does not find the task.
	negativeTTL = 3600
)

// nameServerKind is a program that publishes the tasks of a service.
type nameServerKind struct {
	name       string
	program    string // a name in PATH
	versionArg string
	source     string // what to install
	domain     string
	registry   bool // it publishes the SRV and A records of a task together

	// configure writes the files of the server, so that it contacts no other host, and returns its arguments.
	configure func(*nameServer) ([]string, error)
	// update replaces the published records.
	update func(*nameServer, context.Context, []taskRecords) error
}

func nameServerKinds() []nameServerKind {
	return []nameServerKind{
		{
			name: "bind", program: "named", versionArg: "-v", source: "Debian's bind9", domain: dnsZone,
			configure: (*nameServer).configureBIND, update: (*nameServer).updateBIND,
		},
		{
			name: "consul", program: "consul", versionArg: "version", source: "conda-forge's consul", domain: "service.consul",
			registry: true, configure: (*nameServer).configureConsul, update: (*nameServer).updateConsul,
		},
		{
			name: "coredns", program: "coredns", versionArg: "-version", source: "conda-forge's coredns", domain: dnsZone,
			configure: (*nameServer).configureCoreDNS, update: (*nameServer).writeZone,
		},
	}
}

func (k nameServerKind) srvName() string { return "_" + dnsService + "._tcp." + k.domain }

// taskRecords stands for the SRV and A records of a task.
type taskRecords struct {
	*task
	srvOnly bool // the A record does not exist yet
}

// nameServer is a running name server.
type nameServer struct {
	nameServerKind
	process   *process.Process
	dir       string
	port      int // Consul also uses the next three
	ttl       int
	serial    int
	published []taskRecords
}

// startNameServer starts a name server, and waits until it answers with the first records.
func startNameServer(ctx context.Context, c dnsCase, dir string, first []taskRecords) (*nameServer, error) {
	port, err := freePorts(4)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	s := &nameServer{nameServerKind: c.server, dir: dir, port: port, ttl: c.ttl}
	args, err := s.configure(s)
	if err != nil {
		return nil, err
	}
	s.process, err = process.Start(process.Options{Name: s.name, Program: s.program, Args: args, LogFile: filepath.Join(dir, "output.log")})
	if err != nil {
		return nil, err
	}
	if err := s.process.AwaitReady(ctx, 30*time.Second, func() error { return s.publish(ctx, first) }); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *nameServer) stop() { s.process.Stop(syscall.SIGKILL, 3*time.Second) }

func (s *nameServer) addr() string { return fmt.Sprint("127.0.0.1:", s.port) }

// publish replaces the records of the service, and returns as soon as the server answers with them.
func (s *nameServer) publish(ctx context.Context, records []taskRecords) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if s.registry {
		records = slices.DeleteFunc(slices.Clone(records), func(r taskRecords) bool { return r.srvOnly })
	}
	if err := s.update(s, ctx, records); err != nil {
		return fmt.Errorf("updating %s: %w", s.name, err)
	}
	s.published = slices.Clone(records)
	for {
		err := s.checkAnswers(ctx)
		if err == nil {
			return nil
		}
		if pause(ctx, 5*time.Millisecond) != nil {
			return fmt.Errorf("%s does not serve the update: %w", s.name, err)
		}
	}
}

// checkAnswers returns an error unless the server answers with the published records and the TTL of the case.
func (s *nameServer) checkAnswers(ctx context.Context) error {
	response, err := s.exchange(ctx, new(dns.Msg).SetQuestion(dns.Fqdn(s.srvName()), dns.TypeSRV))
	if err != nil {
		return err
	}
	if len(response.Answer) != len(s.published) {
		return fmt.Errorf("got %d SRV records, want %d", len(response.Answer), len(s.published))
	}
	for _, answer := range response.Answer {
		srv, ok := answer.(*dns.SRV)
		i := slices.IndexFunc(s.published, func(r taskRecords) bool { return ok && strings.HasPrefix(srv.Target, r.name+".") })
		if i < 0 || int(srv.Hdr.Ttl) != s.ttl {
			return fmt.Errorf("unexpected record %v", answer)
		}
		if s.published[i].srvOnly {
			continue
		}
		addresses, err := s.exchange(ctx, new(dns.Msg).SetQuestion(srv.Target, dns.TypeA))
		if err != nil {
			return err
		}
		if len(addresses.Answer) != 1 || int(addresses.Answer[0].Header().Ttl) != s.ttl {
			return fmt.Errorf("%s has the A records %v", srv.Target, addresses.Answer)
		}
	}
	return nil
}

// exchange sends a message, and returns the response unless it is an error.
func (s *nameServer) exchange(ctx context.Context, message *dns.Msg) (*dns.Msg, error) {
	message.Compress = true
	response, err := dns.ExchangeContext(ctx, message.SetEdns0(4096, false), s.addr())
	if err == nil && response.Rcode != dns.RcodeSuccess {
		err = fmt.Errorf("%s for %s", dns.RcodeToString[response.Rcode], message.Question[0].Name)
	}
	return response, err
}

// zoneLines returns records in the format of a zone file.
func (s *nameServer) zoneLines(records []taskRecords) (lines []string) {
	for _, r := range records {
		target := r.name + "." + dns.Fqdn(s.domain)
		lines = append(lines, fmt.Sprintf("%s. %d IN SRV 1 1 %d %s", s.srvName(), s.ttl, r.addr.Port, target))
		if !r.srvOnly {
			lines = append(lines, fmt.Sprintf("%s %d IN A %s", target, s.ttl, r.addr.IP))
		}
	}
	return lines
}

func (s *nameServer) zoneFile() string { return filepath.Join(s.dir, "zone") }

// writeZone replaces the zone file atomically, with a new serial number.
func (s *nameServer) writeZone(_ context.Context, records []taskRecords) error {
	s.serial++
	text := fmt.Sprintf("$ORIGIN %s.\n$TTL %d\n@ IN SOA ns hostmaster %d 3600 600 86400 %[2]d\n@ IN NS ns\nns IN A 127.0.0.1\n%[4]s\n",
		s.domain, negativeTTL, s.serial, strings.Join(s.zoneLines(records), "\n"))
	if err := os.WriteFile(s.zoneFile()+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(s.zoneFile()+".new", s.zoneFile())
}

func (s *nameServer) configureBIND() ([]string, error) {
	if err := s.writeZone(context.Background(), nil); err != nil {
		return nil, err
	}
	file := filepath.Join(s.dir, "named.conf")
	conf := fmt.Sprintf(`options {
    directory %q; pid-file none; session-keyfile none;
    listen-on port %d { 127.0.0.1; }; listen-on-v6 { none; };
    recursion no; dnssec-validation no; notify no;
};
controls { };
zone %q { type primary; file %q; allow-update { 127.0.0.1; }; };
`, s.dir, s.port, s.domain, s.zoneFile())
	return []string{"-g", "-n", "1", "-c", file}, os.WriteFile(file, []byte(conf), 0o644)
}

// updateBIND sends one dynamic update (RFC 2136), which BIND applies atomically.
func (s *nameServer) updateBIND(ctx context.Context, records []taskRecords) error {
	message := new(dns.Msg).SetUpdate(dns.Fqdn(s.domain))
	add := func(lines, except []string, operation func([]dns.RR)) error {
		for _, line := range lines {
			record, err := dns.NewRR(line)
			if err != nil {
				return err
			}
			if !slices.Contains(except, line) {
				operation([]dns.RR{record})
			}
		}
		return nil
	}
	before := s.zoneLines(s.published)
	after := s.zoneLines(records)
	if err := add(before, after, message.Remove); err != nil {
		return err
	}
	if err := add(after, before, message.Insert); err != nil {
		return err
	}
	_, err := s.exchange(ctx, message)
	return err
}

func (s *nameServer) configureCoreDNS() ([]string, error) {
	if err := s.writeZone(context.Background(), nil); err != nil {
		return nil, err
	}
	file := filepath.Join(s.dir, "Corefile")
	conf := fmt.Sprintf("%s:%d {\n    bind 127.0.0.1\n    file %s {\n        reload 50ms\n    }\n}\n", s.domain, s.port, s.zoneFile())
	return []string{"-conf", file}, os.WriteFile(file, []byte(conf), 0o644)
}

func (s *nameServer) configureConsul() ([]string, error) {
	settings := fmt.Sprintf(`disable_update_check = true
log_level = "warn"
ports { dns = %d, http = %d, server = %d, serf_lan = %d, serf_wan = -1, grpc = -1 }
dns_config { node_ttl = "%[5]ds", service_ttl { "*" = "%[5]ds" } }`, s.port, s.port+1, s.port+2, s.port+3, s.ttl)
	return []string{"agent", "-dev", "-bind", "127.0.0.1", "-client", "127.0.0.1", "-hcl", settings}, nil
}

// updateConsul registers the new tasks, each as a node with one instance, and then deregisters the old ones.
func (s *nameServer) updateConsul(ctx context.Context, records []taskRecords) error {
	for _, r := range records {
		if slices.Contains(s.published, r) {
			continue
		}
		body := fmt.Sprintf(`{"Node": %q, "Address": "%s", "Service": {"Service": %q, "Port": %d}}`,
			r.name, r.addr.IP, dnsService, r.addr.Port)
		if err := s.putCatalog(ctx, "register", body); err != nil {
			return err
		}
	}
	for _, r := range s.published {
		if slices.Contains(records, r) {
			continue
		}
		if err := s.putCatalog(ctx, "deregister", fmt.Sprintf(`{"Node": %q}`, r.name)); err != nil {
			return err
		}
	}
	return nil
}

func (s *nameServer) putCatalog(ctx context.Context, operation, body string) error {
	url := fmt.Sprintf("http://127.0.0.1:%d/v1/catalog/%s", s.port+1, operation)
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("PUT %s: %s", url, response.Status)
	}
	return nil
}
