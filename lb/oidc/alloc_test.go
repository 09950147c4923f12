//go:build !race

package oidc_test

import (
	"bytes"
	"net"
	"testing"
)

func TestSessionAddsNoAllocation(t *testing.T) {
	s := startSite(t, 1, "", `auth_oidc idp; keepalive_requests 10000; access_log off;
		location / { empty_gif; add_header X-User $oidc_claim_sub; }
		location /open { auth_oidc off; empty_gif; add_header X-User ann; }`)
	cookie := sessionCookie + "=" + cookieValue(s.logIn("ann"), sessionCookie)
	conn, err := net.Dial("tcp", s.addr())
	s.must(err)
	defer conn.Close()
	allocations := func(path string) float64 {
		request := []byte("GET " + path + " HTTP/1.1\r\nHost: app.test\r\nCookie: a=b; " + cookie + "\r\n\r\n")
		response := make([]byte, 4096)
		wanted := []byte("X-User: ann")
		return testing.AllocsPerRun(500, func() {
			_, _ = conn.Write(request) // the read fails too
			if n, err := conn.Read(response); err != nil || !bytes.Contains(response[:n], wanted) {
				t.Fatalf("got %q, %v", response[:n], err)
			}
		})
	}
	if with, without := allocations("/"), allocations("/open"); with > without {
		t.Errorf("%v allocations with a session, %v without", with, without)
	}
}
