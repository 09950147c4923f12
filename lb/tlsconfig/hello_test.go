package tlsconfig

import (
	"crypto/tls"
	"encoding/hex"
	"testing"
)

// The expected names are what nginx printed for the same ClientHellos.
func TestHelloNames(t *testing.T) {
	t.Parallel()
	h := NewClientHello(&tls.ClientHelloInfo{
		CipherSuites:    []uint16{0x7a7a, 0x1302, 0x1303, 0x1301, 0xc02c, 0xc030, 0x009f, 0xcca9, 0xccaa, 0xc024, 0x0033, 0x002f, 0x000a, 0x00ff},
		SupportedCurves: []tls.CurveID{0x2a2a, 29, 23, 30, 25, 24, 256, 260, 22, 26, 0x6399},
	})
	const ciphers = "0x7a7a:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:" +
		"ECDHE-RSA-AES256-GCM-SHA384:DHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:DHE-RSA-CHACHA20-POLY1305:" +
		"ECDHE-ECDSA-AES256-SHA384:DHE-RSA-AES128-SHA:AES128-SHA:0x000a:TLS_EMPTY_RENEGOTIATION_INFO_SCSV"
	if got := h.Ciphers(); got != ciphers {
		t.Errorf("ciphers %q", got)
	}
	const curves = "0x2a2a:X25519:prime256v1:X448:secp521r1:secp384r1:ffdhe2048:ffdhe8192:secp256k1:brainpoolP256r1:0x6399"
	if got := h.Curves(); got != curves {
		t.Errorf("curves %q", got)
	}
	var none *ClientHello
	if none.Ciphers() != "" || none.Curves() != "" {
		t.Error("an unrecorded ClientHello has values")
	}
}

func TestSessionID(t *testing.T) {
	t.Parallel()
	begin := append([]byte{22, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3}, make([]byte, 32)...)
	begin = append(begin, 3, 1, 2, 3)
	h := NewClientHello(&tls.ClientHelloInfo{}).WithSessionID(begin)
	for _, tt := range []struct {
		name    string
		version uint16
		resumed bool
		want    string
	}{
		{"new, TLS 1.2", tls.VersionTLS12, false, ""},
		{"resumed, TLS 1.2", tls.VersionTLS12, true, "010203"},
	} {
		i := NewConnInfo(&tls.ConnectionState{Version: tt.version, DidResume: tt.resumed}, VerifyResult{})
		i.Hello = h
		if got := i.sessionID(); got != tt.want {
			t.Errorf("%s: %q", tt.name, got)
		}
	}
	i := NewConnInfo(&tls.ConnectionState{Version: tls.VersionTLS13}, VerifyResult{})
	j := NewConnInfo(&tls.ConnectionState{Version: tls.VersionTLS13}, VerifyResult{})
	first := i.sessionID()
	again := i.sessionID()
	other := j.sessionID()
	if id, err := hex.DecodeString(first); err != nil || len(id) != 32 || again != first || other == first {
		t.Errorf("TLS 1.3: %q, %q and %q", first, again, other)
	}
}
