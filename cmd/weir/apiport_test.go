package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/monitor"
)

// stdout runs a command until it succeeds, and returns what it prints without the final line break.
func (s *instance) stdout(line string) string {
	s.t.Helper()
	var out strings.Builder
	s.eventually("success of weir "+line, func() bool {
		out.Reset()
		return run(append([]string{"weir"}, strings.Fields(line+" -c "+s.conf)...), &out, io.Discard) == 0
	})
	return strings.TrimSpace(out.String())
}

// apiPortClient verifies API ports as curl --cacert does.
type apiPortClient struct{ caPEM, token string }

func (s *instance) newAPIPortClient() apiPortClient {
	return apiPortClient{caPEM: s.stdout("cluster identity --pem"), token: s.stdout("token create ci --role viewer --expires 1h")}
}

// get returns an error unless a new connection to the port gets a response with status 200.
func (c apiPortClient) get(addr netip.AddrPort) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.caPEM))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	r, _ := http.NewRequest("GET", "https://"+addr.String()+"/weir/2/access", nil)
	r.Header.Set("Authorization", "Bearer "+c.token)
	response, err := (&http.Client{Transport: transport, Timeout: timeout}).Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return nil
}

// TestAPIPortFollowsReloadsAndUpgrades uses ports that only the privileged process can bind.
func TestAPIPortFollowsReloadsAndUpgrades(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	program.RequireRoot(t)
	ip := netip.MustParseAddr(loopback.ReserveSubnet(t) + "1")
	first := netip.AddrPortFrom(ip, 948)
	second := netip.AddrPortFrom(ip, 949)
	const main = "user nobody; data DIR/data;"
	s := newUpgradeInstance(t, main)
	s.write("one", main+"api_listen "+first.String()+";", "")
	s.signal("reload")
	client := s.newAPIPortClient()
	expectServed := func(when string, addr netip.AddrPort) {
		t.Helper()
		if err := client.get(addr); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	s.command("node drain", 0)
	expectServed("while the node drains", first)
	s.command("node up", 0)

	s.write("one", main+"api_listen 203.0.113.9;", "")
	for _, args := range [][]string{{"-t"}, {"-s", "reload"}} {
		if stderr, code := s.weir(args...); code != 1 || !strings.Contains(stderr, "bind() to 203.0.113.9:7948 failed (99") {
			t.Errorf("%s with a foreign address: %d, %s", args, code, stderr)
		}
	}
	s.write("one", main+"api_listen "+first.String()+";", "")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	failure := make(chan error, 1)
	go func() {
		var err error
		for ctx.Err() == nil && (err == nil || strings.Contains(err.Error(), "NotReady")) {
			err = client.get(first)
		}
		failure <- err
	}()
	if stderr, code := s.upgrade("--watch", "100ms"); code != 0 {
		t.Fatal(stderr)
	}
	stop()
	if err := <-failure; err != nil {
		t.Errorf("during an upgrade: %v", err)
	}

	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGQUIT} {
		old := s.servingPID()
		takeovers := strings.Count(s.read(s.log), "this process stands by")
		s.signalUpgrade(old)
		s.eventually("takeover", func() bool { return strings.Count(s.read(s.log), "this process stands by") > takeovers })
		s.kill(s.servingPID(), sig)
		s.eventually("rollback", func() bool { return strings.TrimSpace(s.read(s.pid)) == fmt.Sprint(old) })
		expectServed("after a rollback", first)
	}

	s.write("one", main+"api_listen "+second.String()+";", "")
	s.signal("reload")
	expectServed("after a change of the port", second)
	s.eventually("end of the first port", func() bool {
		c, err := net.Dial("tcp", first.String())
		if err == nil {
			c.Close()
		}
		return err != nil
	})
}

func TestClusterKeepsItsIdentity(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	secret := t.TempDir() + "/secret"
	if run([]string{"weir", "keygen", secret}, io.Discard, io.Discard) != 0 {
		t.Fatal("no secret")
	}
	nodes := []*instance{newInstance(t), newInstance(t)}
	seeds := []netip.AddrPort{loopback.FreePortRange(t, 2), loopback.FreePortRange(t, 2)}
	ports := []netip.AddrPort{loopback.FreeAddr(t), loopback.FreeAddr(t)}
	for i, s := range nodes {
		s.write("one", fmt.Sprintf("api_listen %s; cluster { name shop; node lb%d; listen %s; join %s %s; expect 2; data DIR/data; secret %s; }",
			ports[i], i+1, seeds[i], seeds[0], seeds[1], secret), "")
		s.start()
	}
	s := nodes[0]
	client := s.newAPIPortClient()
	pin := s.stdout("cluster identity")
	s.eventually("the identity on both ports", func() bool { return client.get(ports[0]) == nil && client.get(ports[1]) == nil })
	s.stdout("backup " + s.dir + "/backup")
	activeSecret := func() string {
		return regexp.MustCompile(`secret keys:.*\d+ active`).FindString(s.stdout("cluster status"))
	}
	firstSecret := activeSecret()
	s.stdout("cluster keys rotate secret")
	s.eventually("the new secret", func() bool { return activeSecret() != firstSecret })
	for _, s := range nodes {
		s.signal("stop")
		s.waitForExit()
	}

	s.done = make(chan error, 1)
	s.start()
	if err := client.get(ports[0]); err != nil {
		t.Errorf("after a restart without a quorum: %v", err)
	}
	var status monitor.Status
	if err := json.Unmarshal([]byte(s.stdout("cluster status -o json")), &status); err != nil {
		t.Fatal(err)
	}
	s.stdout("cluster recover --cluster-id " + status.Cluster.ID)
	if got := s.stdout("cluster identity"); got != pin {
		t.Errorf("the pin after a recovery is %s, want %s", got, pin)
	}

	rotated := s.stdout("cluster identity rotate")
	s.command("restore DIR/backup", 0, "identity was kept")
	if err := client.get(ports[0]); err == nil || s.stdout("cluster identity") != rotated {
		t.Error("the old identity is in use after a rotation and a restore")
	}
	if err := os.WriteFile(s.dir+"/token", []byte(client.token), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	remote := fmt.Sprintf("weir cluster members --server https://%s --token-file %s/token --pin %s", ports[0], s.dir, rotated)
	if code := run(strings.Fields(remote), &out, &out); code != 0 {
		t.Errorf("with the new pin: %d, %s", code, &out)
	}
}
