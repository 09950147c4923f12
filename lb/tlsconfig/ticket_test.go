package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"
)

// resume connects one client to the first configuration and then to the second, and reports whether the session was
// resumed.
func resume(t *testing.T, version uint16, first, second *tls.Config) bool {
	t.Helper()
	client := insecureClientConfig("ec.example")
	client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	client.MaxVersion = version
	var state tls.ConnectionState
	for _, server := range []*tls.Config{first, second} {
		var err error
		state, _, err, _ = handshake(t, server, client)
		if err != nil {
			t.Fatal(err)
		}
	}
	return state.DidResume
}

func TestResumption(t *testing.T) {
	t.Parallel()
	keys := NewTicketKeys()
	others := NewTicketKeys()
	server := func(k *TicketKeys, change func(*ServerOptions)) *tls.Config {
		o := ServerOptions{KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}, TicketKeys: k}
		if change != nil {
			change(&o)
		}
		s := newServer(t, o)
		return ListenerConfig(func(*tls.ClientHelloInfo) *Server { return s })
	}
	none := func(o *ServerOptions) { o.SessionTicketsOff = true }
	short := func(o *ServerOptions) { o.SessionTimeout = -1 } // every session has expired
	tests := []struct {
		name          string
		first, second *tls.Config
		want          bool
	}{
		{"across generations and servers", server(keys, nil), server(keys, nil), true},
		{"other keys", server(keys, nil), server(others, nil), false},
		{"tickets off", server(keys, none), server(keys, none), false},
		{"tickets turned off", server(keys, nil), server(keys, none), false},
		{"timeout", server(keys, nil), server(keys, short), false},
		{"no keys", server(nil, nil), server(nil, nil), false},
	}
	for _, tt := range tests {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			if got := resume(t, version, tt.first, tt.second); got != tt.want {
				t.Errorf("%s in %s: resumed %v, want %v", tt.name, ProtocolName(version), got, tt.want)
			}
		}
	}
}

func TestResumedClientIsVerifiedAgain(t *testing.T) {
	t.Parallel()
	one := newTestCA(t, "one")
	two := newTestCA(t, "two")
	c, key := one.issue(leafOptions{name: "client"})
	keys := NewTicketKeys()
	server := func(a *testCA) *Server {
		return newServer(t, ServerOptions{KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}, TicketKeys: keys,
			ClientVerify: VerifyOn, ClientCAFile: writeCertFile(t, a.cert)})
	}
	client := insecureClientConfig("ec.example")
	client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	client.Certificates = tlsCertificate(key, c)
	trusting := server(one)
	distrusting := server(two)
	state, _, err, _ := handshake(t, trusting.Config(), client)
	if err != nil || trusting.VerifyClient(&state).String() != "SUCCESS" {
		t.Fatal(trusting.VerifyClient(&state), err)
	}
	state, _, err, _ = handshake(t, distrusting.Config(), client)
	if err != nil || distrusting.VerifyClient(&state).RejectStatus != StatusCertError {
		t.Errorf("a session resumed at a server that trusts another CA (resumed %v): %v, %v", state.DidResume, distrusting.VerifyClient(&state), err)
	}
	state, _, err, _ = handshake(t, trusting.Config(), client)
	if err != nil || !state.DidResume || trusting.VerifyClient(&state).String() != "SUCCESS" {
		t.Errorf("resumed %v: %v, %v", state.DidResume, trusting.VerifyClient(&state), err)
	}
}

func TestTicketKeyFiles(t *testing.T) {
	t.Parallel()
	a := writeFile(t, bytes.Repeat([]byte{1}, 48))
	b := writeFile(t, bytes.Repeat([]byte{2}, 80))
	load := func(files ...string) *tls.Config {
		k, err := new(FileLoader).LoadTicketKeys(files)
		if err != nil {
			t.Fatal(err)
		}
		return newServer(t, ServerOptions{KeyPairs: []KeyPair{testKeyPair("ec.crt", "ec-sec1.key")}, TicketKeys: k}).Config()
	}
	tests := []struct {
		name          string
		first, second *tls.Config
		want          bool
	}{
		{"same file on two nodes", load(a), load(a), true},
		{"the second file opens", load(a), load(b, a), true},
		{"the first file encrypts", load(b, a), load(b), true},
		{"the second file does not encrypt", load(b, a), load(a), false},
	}
	for _, tt := range tests {
		if got := resume(t, tls.VersionTLS13, tt.first, tt.second); got != tt.want {
			t.Errorf("%s: resumed %v", tt.name, got)
		}
	}
	short := writeFile(t, make([]byte, 47))
	_, err := new(FileLoader).LoadTicketKeys([]string{a, short})
	wantError(t, "short", err, `"`+short+`" must be 48 or 80 bytes`)
	_, err = new(FileLoader).LoadTicketKeys([]string{"testdata/none"})
	wantError(t, "missing", err, `open() "testdata/none" failed (2: No such file or directory)`)
	_, err = new(FileLoader).LoadTicketKeys(nil)
	wantError(t, "no files", err, "no session ticket key files")
}

func TestTicketKeysRotate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k := NewTicketKeys()
		first := k.keys[0]
		var config tls.Config
		k.installInConfig(&config, 48*time.Hour)
		wrap := func() []byte {
			ticket, err := config.WrapSession(tls.ConnectionState{}, &tls.SessionState{})
			if err != nil {
				t.Fatal(err)
			}
			return ticket
		}
		wrap()
		for n, want := range []int{2, 3, 3} {
			<-time.After(ticketKeyRotationPeriod)
			wrap()
			wrap() // the period has only just begun
			if len(k.keys) != want {
				t.Errorf("%d keys after %d periods, want %d", len(k.keys), n+1, want)
			}
		}
		for _, key := range k.keys {
			if key == first {
				t.Error("the first key is still in use")
			}
		}
		k.Set([][32]byte{{1}})
		<-time.After(2 * ticketKeyRotationPeriod)
		wrap()
		if len(k.keys) != 1 || k.keys[0] != [32]byte{1} {
			t.Error("the configured keys were rotated")
		}
	})
}
