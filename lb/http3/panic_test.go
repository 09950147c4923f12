package http3_test

import (
	"crypto/tls"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/http3"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// testTimeout limits every wait in real time.
const testTimeout = 30 * time.Second

// brokenHandler panics in the method with the given name.
type brokenHandler struct {
	method string
	waits  wire.WaitMeter
}

func (h *brokenHandler) enter(method string) bool {
	if h.method == method {
		panic("bug")
	}
	return true
}

func (h *brokenHandler) OnHandshakeComplete()       {}
func (h *brokenHandler) OnStreamError(string)       {}
func (h *brokenHandler) WaitMeter() *wire.WaitMeter { h.enter("WaitMeter"); return &h.waits }
func (h *brokenHandler) HasCapacity() bool          { return h.enter("HasCapacity") }
func (h *brokenHandler) Serve(*http3.Stream)        {}
func (h *brokenHandler) Release(*http3.Stream)      { h.enter("Release") }

func (h *brokenHandler) Policy() http3.ClosePolicy {
	return http3.ClosePolicy{FirstRequestTimeout: time.Hour, IdleTimeout: time.Hour}
}

func (h *brokenHandler) NewStream(bool) *http3.Stream {
	h.enter("NewStream")
	s := &http3.Stream{HeaderTimeout: time.Hour}
	s.Request = &request.Request{}
	s.Request.Reset(&client.ConnInfo{}, 0)
	return s
}

func TestPanicClosesConn(t *testing.T) {
	t.Parallel()
	site := httptest.NewTLSServer(nil) // for its certificate
	site.Close()
	config := &tls.Config{Certificates: site.TLS.Certificates, NextProtos: []string{"h3"}, InsecureSkipVerify: true}
	timeouts := &quic.Config{HandshakeIdleTimeout: testTimeout, MaxIdleTimeout: 2 * testTimeout, RequireStreamCreditRelease: true}
	ln, err := quic.ListenAddr("127.0.0.1:0", config, timeouts)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, method := range []string{"HasCapacity", "NewStream", "WaitMeter", "Release"} {
		near, err := quic.DialAddr(t.Context(), ln.Addr().String(), config, timeouts)
		if err != nil {
			t.Fatal(err)
		}
		far, err := ln.Accept(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		stream, err := near.OpenStream()
		if err != nil {
			t.Fatal(err)
		}
		stream.Close()
		workers := &multiplex.WorkerPool{Tasks: task.NewSupervisor(func(string) {})}
		reason := http3.NewConn(far, &brokenHandler{method: method}, workers, 1).Serve(4096)
		workers.Close()
		if reason == nil || reason.Code != http3.InternalError {
			t.Errorf("after a panic in %s, the connection ended with %v", method, reason)
		}
	}
}
