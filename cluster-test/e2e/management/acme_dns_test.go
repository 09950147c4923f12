package management

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func tsigSecret() string {
	return base64.StdEncoding.EncodeToString([]byte("a TSIG secret of thirty-two bytes"))
}

// knotServer is the name server Knot, which accepts dynamic updates with the key "weir".
type knotServer struct{ netip.AddrPort }

// startKnot starts Knot with zones, which maps each origin to its records.
func startKnot(t *testing.T, zones map[string]string) knotServer {
	t.Helper()
	knotd := program.Require(t, "knotd")
	dir := t.TempDir()
	server := knotServer{loopback.FreeAddr(t)}
	write := func(name, text string) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return name
	}
	conf := fmt.Sprintf("server:\n  rundir: %[1]s\n  listen: %s@%d\ndatabase:\n  storage: %[1]s\n"+
		"key:\n  - id: weir\n    algorithm: hmac-sha256\n    secret: %[4]s\nacl:\n  - id: update\n    key: weir\n    action: update\nzone:\n",
		dir, server.Addr(), server.Port(), tsigSecret())
	for origin, records := range zones {
		file := write(origin+"zone", "$TTL 60\n@ SOA ns hostmaster 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n"+records+"\n")
		conf += fmt.Sprintf("  - domain: %s\n    file: %s\n    acl: update\n", origin, file)
	}
	args := []string{"-c", write("knot.conf", conf)}
	p, err := process.Start(process.Options{Name: "knotd", Program: knotd, Args: args, LogFile: filepath.Join(dir, "output")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	for origin := range zones {
		if err := p.AwaitReady(t.Context(), harness.Timeout, func() error { return server.checkRecords(origin, dns.TypeSOA, 1) }); err != nil {
			t.Fatal(err)
		}
	}
	return server
}

// checkRecords returns an error unless the answer for name has want records of the type.
func (s knotServer) checkRecords(name string, rrtype uint16, want int) error {
	response, err := dns.Exchange(new(dns.Msg).SetQuestion(name, rrtype), s.String())
	if err != nil {
		return err
	}
	got := 0
	for _, record := range response.Answer {
		if record.Header().Rrtype == rrtype {
			got++
		}
	}
	if got != want {
		return fmt.Errorf("%s has the records %v", name, response.Answer)
	}
	return nil
}

// TestACMEDynamicUpdate obtains certificates by DNS-01 through Knot, with each kind of CNAME record. A second Knot is
// another provider, and serves as the resolver.
func TestACMEDynamicUpdate(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	addr := harness.FreeAddress(t)
	primary := startKnot(t, map[string]string{
		"wild.test.":  "_acme-challenge.in-zone CNAME target",
		"lb.test.":    "",
		"cname.test.": "* CNAME cdn.example.\n_acme-challenge.both CNAME target",
	})
	provider := startKnot(t, map[string]string{"test.": "_acme-challenge.alias CNAME _acme-challenge.lb"})
	ca.txtTargets.set(primary.String())
	e := ca.newEndpoint(t)
	update := "challenge dns; dns_update " + primary.String() + " key=weir delay=0 secret="
	conf := "resolver " + provider.String() + "; " + e.issuer("ca", update+ca.writeFile("tsig", []byte(tsigSecret()+"\n"))+";") +
		e.issuer("wrong", update+"data:d3Jvbmc=;") + autoServer(addr, "wrong.wild.test", "wrong") + autoServer(addr, "elsewhere.test", "")
	names := []string{"wild.test *.wild.test", "*.in-zone.wild.test", "alias.test *.alias.test", "cname.test", "a.b.cname.test", "both.cname.test"}
	for _, list := range names {
		conf += autoServer(addr, list, "")
	}
	w := harness.StartWeir(t, conf)
	for name := range strings.FieldsSeq(strings.Join(names, " ")) {
		ca.awaitCertificate(w, addr, strings.Replace(name, "*", "any", 1), nil)
	}
	w.AwaitLog(`the name server rejected the TSIG signature with BADSIG; check "dns_update"`)
	w.AwaitLog(`the name server is not authoritative for _acme-challenge.elsewhere.test. (REFUSED); check "dns_update"`)
	for _, zone := range []string{"wild", "in-zone.wild", "lb", "cname", "a.b.cname", "both.cname"} {
		w.Await(func() error { return primary.checkRecords("_acme-challenge."+zone+".test.", dns.TypeTXT, 0) })
	}
}

// TestACMEFailedUpdateMovesToNextChallenge checks that the first order succeeds although DNS-01 is preferred and fails.
func TestACMEFailedUpdateMovesToNextChallenge(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	addr := harness.FreeAddress(t)
	primary := startKnot(t, map[string]string{"wild.test.": ""})
	provider := startKnot(t, map[string]string{"test.": ""})
	ca.txtTargets.set(primary.String())
	e := ca.newEndpoint(t)
	issuer := func(name, server, secret string) string {
		return e.issuer(name, "dns_update "+server+" key=weir delay=0 secret=data:"+secret+";")
	}
	w := startACMENode(t, ca, addr, plainServer+"resolver "+provider.String()+"; "+
		issuer("ca", primary.String(), tsigSecret())+autoServer(addr, "elsewhere.test *.wild.test", "ca")+
		issuer("down", loopback.RefusingAddr(t).String(), tsigSecret())+autoServer(addr, "down.test", "down")+
		issuer("wrong", primary.String(), "d3Jvbmc=")+autoServer(addr, "wild.test", "wrong"))
	for _, name := range []string{"elsewhere.test", "any.wild.test", "down.test", "wild.test"} {
		ca.awaitCertificate(w, addr, name, nil)
	}
	e.checkOrders(t, 3)
	w.AwaitLog("; trying http-01 instead")
	w.Await(func() error { return primary.checkRecords("_acme-challenge.wild.test.", dns.TypeTXT, 0) })
}
