package setup

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/node/transport"
)

func singleUseToken(secret *transport.Secret, seeds ...string) *Token {
	cfg := &config.Config{Cluster: &config.Cluster{Name: "shop"}}
	return NewSingleUseToken(cfg, seeds, secret.CAPublicKey(), time.Now().Add(time.Hour).UTC().Truncate(time.Second))
}

func TestDamagedSingleUseTokenIsRecognized(t *testing.T) {
	t.Parallel()
	want := singleUseToken(transport.NewSecret(), "192.0.2.1:7946")
	text := want.Encode()
	if got, err := ParseToken([]byte("\ufeff" + text[:50] + "\r\n  " + text[50:] + "\r\n")); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	for i := len(singleUseTokenPrefix); i < len(text); i++ {
		other := "A"
		if text[i] == 'A' {
			other = "B"
		}
		for _, damaged := range []string{text[:i], text[:i] + text[i+1:], text[:i] + other + text[i+1:]} {
			if _, err := ParseToken([]byte(damaged)); err == nil || !strings.Contains(err.Error(), "incomplete or damaged") {
				t.Fatalf("%s: got %v", damaged, err)
			}
		}
	}
}

// FuzzParseSingleUseToken checks that a token that parses can be used, and adds only its own directives to a configuration.
func FuzzParseSingleUseToken(f *testing.F) {
	token := singleUseToken(transport.NewSecret(), "192.0.2.1:7946")
	token.APIListens = []APIListen{{Port: 7948}, {Addr: netip.MustParseAddr(`fe80::1%a"; user root; #`), Port: 1}}
	seed, _ := json.Marshal(token)
	f.Add(seed)
	f.Add([]byte(`{"key":"AA==","directives":[[]]}`))
	f.Fuzz(func(t *testing.T, document []byte) {
		token, err := ParseToken([]byte(singleUseTokenPrefix + base64.RawURLEncoding.EncodeToString(appendChecksum(document))))
		if err != nil {
			return
		}
		if len(token.ID()) != 16 || len(token.Secret) > 0 {
			t.Errorf("accepted %s", document)
		}
		text := "http {}" + formatBlock("cluster", append(token.Directives, []string{"data", "d"}, []string{"secret", "s"}))
		for _, addr := range token.apiAddrs(netip.MustParseAddr("192.0.2.2")) {
			text += formatDirective([]string{"api_listen", addr})
		}
		cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
		if err == nil && cfg.User != "" {
			t.Errorf("injected:\n%s", text)
		}
	})
}

func TestJoinerGetsAPIListen(t *testing.T) {
	t.Parallel()
	for inviter, want := range map[string]string{
		"":                           "",
		"api_listen 7948;":           "0.0.0.0:7948",
		"api_listen 192.0.2.1:9000;": "192.0.2.2:9000",
		"api_listen 127.0.0.1; api_listen [::]:1;":       "127.0.0.1:7948 [::]:1",
		"api_listen 192.0.2.1; api_listen 198.51.100.1;": "192.0.2.2:7948",
	} {
		text := inviter + "http {} cluster { name shop; node a; listen 192.0.2.1; data d; secret s; }"
		cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
		if err != nil {
			t.Fatal(err)
		}
		token := NewSingleUseToken(cfg, []string{"192.0.2.1:7946"}, nil, time.Time{})
		for own, want := range map[string]string{"": want, "data d; api_listen 81;": "0.0.0.0:81"} {
			plan, err := prepareFileChanges(writeConfig(t, own+"http {}"), token, NodeOptions{Name: "b", Listen: "192.0.2.2"})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, listen := range plan.Config.APIListens {
				got = append(got, listen.Addr.String())
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%q with %q: got %q, want %q", inviter, own, got, want)
			}
		}
	}
}

func writeConfig(t *testing.T, text string) config.Options {
	t.Helper()
	o := config.Options{File: filepath.Join(t.TempDir(), "weir.conf")}
	if err := os.WriteFile(o.File, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return o
}

// fakeMember accepts one token, for the first claim.
type fakeMember struct {
	token  *Token
	secret *transport.Secret

	mu            sync.Mutex
	claim         string
	losesResponse bool // the next response with the secret
}

func (m *fakeMember) TokenHash(string) []byte { return transport.JoinKeyHash(m.token.PublicKey()) }

func (*fakeMember) JoinHandshakeFailed(string, netip.Addr, error) {}

func (m *fakeMember) ServeJoin(_ context.Context, _ string, _ netip.Addr, body []byte) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	var request JoinRequest
	var response JoinResponse
	switch err := json.Unmarshal(body, &request); {
	case err != nil || (m.claim != "" && m.claim != request.Claim):
		response.Refusal = "already used"
	case request.Redeem && m.losesResponse:
		m.claim = request.Claim
		m.losesResponse = false
		return nil
	case request.Redeem:
		m.claim = request.Claim
		response.Secret = m.secret.Bytes()
	}
	text, _ := json.Marshal(response)
	return text
}

// startFakeMember starts a member on the first address of a subnet. The token names a node that is down before it.
func startFakeMember(t *testing.T, subnet string, losesResponse bool) *fakeMember {
	t.Helper()
	m := &fakeMember{secret: transport.NewSecret(), losesResponse: losesResponse}
	m.token = singleUseToken(m.secret, subnet+"9:7946", subnet+"1:7946")
	listener, err := net.Listen("tcp", subnet+"1:7947")
	if err != nil {
		t.Fatal(err)
	}
	link, err := transport.Open(transport.Options{
		Listener: listener, Identity: transport.NewIdentity(), Cluster: "shop", Secrets: []*transport.Secret{m.secret},
		JoinHandler: m, Log: func(string) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { link.Close() })
	return m
}

func prepareJoin(t *testing.T, o config.Options, token *Token, listen string) (*Join, error) {
	return PrepareJoin(t.Context(), o, token, NodeOptions{Name: "b", Listen: listen, DataDir: filepath.Join(filepath.Dir(o.File), "data")})
}

func runJoin(t *testing.T, o config.Options, token *Token, listen string) error {
	join, err := prepareJoin(t, o, token, listen)
	if err != nil {
		return err
	}
	return join.Apply(t.Context())
}

func TestOnlyTheSameMachineRepeatsALostRedemption(t *testing.T) {
	t.Parallel()
	subnet := loopback.ReserveSubnet(t)
	member := startFakeMember(t, subnet, true)
	o := writeConfig(t, "http {}")
	rivalOptions := writeConfig(t, "http {}")
	rival, err := prepareJoin(t, rivalOptions, member.token, subnet+"3")
	if err != nil {
		t.Fatal(err)
	}
	if err := runJoin(t, o, member.token, subnet+"2"); err == nil || !strings.Contains(err.Error(), "repeat the command") {
		t.Fatalf("got %v", err)
	}

	err = rival.Apply(t.Context())
	if left, _ := os.ReadDir(filepath.Dir(rivalOptions.File)); !errors.As(err, new(refusalError)) || len(left) != 1 {
		t.Errorf("another machine: got %v, and the files %v", err, left)
	}

	for range 2 {
		if err := runJoin(t, o, member.token, subnet+"2"); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := os.ReadFile(filepath.Join(filepath.Dir(o.File), secretFile)); !bytes.Equal(got, member.secret.Format()) {
		t.Errorf("the secret file has %q", got)
	}
}

func TestFailedCheckLeavesTokenOpen(t *testing.T) {
	t.Parallel()
	subnet := loopback.ReserveSubnet(t)
	member := startFakeMember(t, subnet, false)
	busy, err := net.ListenPacket("udp", subnet+"2:7946")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	if err := runJoin(t, writeConfig(t, "http {}"), member.token, subnet+"2"); err == nil || !strings.Contains(err.Error(), "already in use") {
		t.Errorf("a port in use: got %v", err)
	}
	for name, want := range map[string]string{secretFile: "already exists", "data": "data"} {
		o := writeConfig(t, "http {}")
		if err := os.WriteFile(filepath.Join(filepath.Dir(o.File), name), transport.NewSecret().Format(), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := runJoin(t, o, member.token, subnet+"3"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the file %s exists: got %v", name, err)
		}
	}
	if err := runJoin(t, writeConfig(t, "http {}"), member.token, subnet+"4"); err != nil {
		t.Error(err)
	}
}
