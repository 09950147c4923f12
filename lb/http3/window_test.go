package http3_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"math"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/weir-lb/weir/lb/http3"
	"github.com/weir-lb/weir/lb/internal/window"
	"github.com/weir-lb/weir/lb/multiplex"
)

// servingHandler serves each request with a function.
type servingHandler struct {
	brokenHandler
	serve func(*http3.Stream)
}

func (h *servingHandler) Serve(s *http3.Stream) { h.serve(s) }

func (h *servingHandler) NewStream(early bool) *http3.Stream {
	s := h.brokenHandler.NewStream(early)
	s.Limits = multiplex.HeaderLimits{MaxHeaderSize: 4096, MaxHeaderFieldSize: 1024, MaxHeaderFields: 30}
	s.HostLimits = h
	return s
}

func (h *servingHandler) LimitsFor(string) *multiplex.HeaderLimits { return nil }

func testTLSConfig() *tls.Config {
	site := httptest.NewTLSServer(nil) // for its certificate
	site.Close()
	return &tls.Config{Certificates: site.TLS.Certificates, NextProtos: []string{"h3"}, InsecureSkipVerify: true}
}

// connectAtDistance returns a client whose round trip to the server takes 100 ms of fake time.
func connectAtDistance(t *testing.T, config *tls.Config, idleTimeout time.Duration, serve func(*http3.Stream)) *quic.Conn {
	const initialWindow = 64 << 10
	network := &simnet.Simnet{Router: &simnet.PerfectRouter{}}
	link := simnet.NodeBiDiLinkSettings{Latency: 50 * time.Millisecond}
	near := network.NewEndpoint(&net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}, link)
	far := network.NewEndpoint(&net.UDPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 2}, link)
	ln, err := quic.Listen(far, config, &quic.Config{
		MaxIdleTimeout: time.Minute, RequireStreamCreditRelease: true,
		InitialStreamReceiveWindow: initialWindow, MaxStreamReceiveWindow: window.MaxSize, InitialConnectionReceiveWindow: 1 << 30,
	})
	if err != nil {
		t.Fatal(err)
	}
	client, err := quic.Dial(t.Context(), near, far.LocalAddr(), config, &quic.Config{MaxIdleTimeout: idleTimeout})
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := ln.Accept(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	workers := &multiplex.WorkerPool{}
	server := http3.NewConn(accepted, &servingHandler{serve: serve}, workers, 1)
	server.InitialStreamWindow = initialWindow
	served := make(chan *http3.ConnError)
	go func() { served <- server.Serve(4096) }()
	t.Cleanup(func() {
		server.Shutdown()
		<-served
		_ = client.CloseWithError(0, "")
		workers.Close()
		ln.Close()
		near.Close()
		far.Close()
		network.Close()
		time.Sleep(time.Minute) // quic-go keeps closed connections for a while
	})
	return client
}

func openStream(t *testing.T, client *quic.Conn, frames string) *quic.Stream {
	s, err := client.OpenStream()
	if err == nil {
		_, err = io.WriteString(s, frames)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestWindowsGrowOnlyWithinBudget lets uploads run at full speed and then stalls them, so that their clients fill the windows.
func TestWindowsGrowOnlyWithinBudget(t *testing.T) {
	const uploads, readBeforeStall, connAllowance = 4, 3 << 20, 8 << 20
	config := testTLSConfig()
	defer window.SetMemoryLimit(math.MaxInt64)
	for _, memoryLimit := range []int64{0, math.MaxInt64} {
		window.SetMemoryLimit(memoryLimit)
		synctest.Test(t, func(t *testing.T) {
			var sent, read, lastStallAt atomic.Int64
			start := time.Now()
			client := connectAtDistance(t, config, time.Minute, func(s *http3.Stream) {
				for n := 0; n < readBeforeStall; {
					p, err := s.Read()
					if err != nil {
						return
					}
					n += len(p)
					read.Add(int64(len(p)))
				}
				lastStallAt.Store(int64(time.Since(start)))
				_ = s.Sleep(time.Hour)
			})
			for range uploads {
				s := openStream(t, client, headersFrame("POST")+string(quicvarint.Append([]byte{0}, 1<<30)))
				go func() {
					chunk := make([]byte, 16<<10)
					for n, err := s.Write(chunk); err == nil; n, err = s.Write(chunk) {
						sent.Add(int64(n))
					}
				}()
			}
			time.Sleep(time.Minute)
			unread := sent.Load() - read.Load()
			if read.Load() < uploads*readBeforeStall || unread > window.Used()+connAllowance {
				t.Errorf("limit %d: %d bytes were read, %d are unread, and %d are reserved", memoryLimit, read.Load(), unread, window.Used())
			}
			if took := time.Duration(lastStallAt.Load()); memoryLimit > 0 && took > 2*time.Second {
				t.Errorf("with a budget, the uploads took %v", took)
			}
		})
		if n := window.Used(); n != 0 {
			t.Errorf("%d bytes remain reserved", n)
		}
	}
}

func TestPingsKeepOnlyActiveConnectionOpen(t *testing.T) {
	config := testTLSConfig()
	for idleTimeout, maxPackets := range map[time.Duration]uint64{3 * time.Second: 100, 8 * time.Second: 70, 30 * time.Second: 30} {
		synctest.Test(t, func(t *testing.T) {
			client := connectAtDistance(t, config, idleTimeout, func(s *http3.Stream) {
				_ = s.Sleep(2 * time.Minute)
				s.Request.Response.Status = 204
				_ = s.WriteHeader(&multiplex.ResponseHeaderOptions{EndStream: true})
			})
			s := openStream(t, client, headersFrame("GET"))
			s.Close()
			if response, err := io.ReadAll(s); err != nil || len(response) == 0 {
				t.Fatalf("idle timeout %v: got %q, %v", idleTimeout, response, err)
			}
			if n := client.ConnectionStats().PacketsReceived; n > maxPackets {
				t.Errorf("idle timeout %v: the server has sent %d packets", idleTimeout, n)
			}
			time.Sleep(idleTimeout + time.Second)
			if client.Context().Err() == nil {
				t.Errorf("idle timeout %v: the idle connection is still open", idleTimeout)
			}
		})
	}
}

// headersFrame returns the HEADERS frame of a request for "/". Importing lbtest for it would compile the balancer a second time.
func headersFrame(method string) string {
	var block bytes.Buffer
	encoder := qpack.NewEncoder(&block)
	for _, f := range [][2]string{{":method", method}, {":scheme", "https"}, {":path", "/"}, {":authority", "a"}} {
		_ = encoder.WriteField(qpack.HeaderField{Name: f[0], Value: f[1]}) // writing to a bytes.Buffer never fails
	}
	return string(quicvarint.Append([]byte{1}, uint64(block.Len()))) + block.String()
}
