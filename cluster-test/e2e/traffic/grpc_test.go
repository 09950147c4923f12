package traffic

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// bytesCodec sends messages as they are, so that these tests need no generated code.
type bytesCodec struct{}

func (bytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (bytesCodec) Unmarshal(p []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), p...)
	return nil
}

func (bytesCodec) Name() string { return "proto" }

// greeter is a gRPC server whose behavior depends on the method name.
type greeter struct {
	*grpc.Server
	addr         string
	callArrived  chan struct{} // signals a call that will get no response
	callCanceled chan struct{}
	testDone     chan struct{} // closed when the test ends
}

func startGreeter(t *testing.T, name string, options ...grpc.ServerOption) *greeter {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &greeter{addr: l.Addr().String(), callArrived: make(chan struct{}, 100), callCanceled: make(chan struct{}, 100), testDone: make(chan struct{})}
	serve := func(_ any, s grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(s)
		if err := s.SetHeader(metadata.Pairs("server-name", name)); err != nil {
			return err
		}
		s.SetTrailer(metadata.Pairs("x-end", "of "+method, "x-end-bin", "\x00\x01\xff"))
		return g.serve(s, method)
	}
	g.Server = grpc.NewServer(append(options, grpc.ForceServerCodec(bytesCodec{}), grpc.UnknownServiceHandler(serve),
		grpc.MaxRecvMsgSize(64<<20))...)
	go func() { _ = g.Serve(l) }()
	t.Cleanup(func() {
		close(g.testDone)
		g.Stop()
	})
	return g
}

func (g *greeter) serve(s grpc.ServerStream, method string) error {
	var in []byte
	total := 0
	for {
		if method == "/t.T/Wait" || method == "/t.T/Early" || method == "/t.T/Silent" {
			break
		}
		err := s.RecvMsg(&in)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			g.callCanceled <- struct{}{}
			return err
		}
		total += len(in)
		if method == "/t.T/Both" {
			if err := s.SendMsg(&in); err != nil {
				return err
			}
		}
	}
	switch method {
	case "/t.T/Unary":
		return s.SendMsg(&in)
	case "/t.T/Many":
		for range 1000 {
			if err := s.SendMsg(&in); err != nil {
				return err
			}
		}
	case "/t.T/Sum":
		sum := fmt.Appendf(nil, "%d", total)
		return s.SendMsg(&sum)
	case "/t.T/Fail":
		return status.Errorf(codes.NotFound, "no such thing: %s, 100 %% €", in)
	case "/t.T/Early":
		return status.Error(codes.ResourceExhausted, "enough")
	case "/t.T/Unavailable":
		return status.Error(codes.Unavailable, "later")
	case "/t.T/Silent": // no response even at the deadline, where it would race with gRPC's own
		<-g.testDone
	case "/t.T/Wait":
		g.callArrived <- struct{}{}
		<-s.Context().Done()
		g.callCanceled <- struct{}{}
		return s.Context().Err()
	}
	return nil
}

// dialGRPC connects a gRPC client.
func dialGRPC(t *testing.T, addr string, secure bool) *grpc.ClientConn {
	t.Helper()
	how := insecure.NewCredentials()
	if secure {
		how = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
	}
	c, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(how),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{}), grpc.MaxCallRecvMsgSize(64<<20)), grpc.WithDisableRetry())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// call makes a unary call.
func call(ctx context.Context, c *grpc.ClientConn, method string, in string, o ...grpc.CallOption) (string, error) {
	send := []byte(in)
	var got []byte
	err := c.Invoke(ctx, "/t.T/"+method, &send, &got, o...)
	return string(got), err
}

// startGRPCProxy starts an HTTP/2 balancer with the given upstream and server directives.
func startGRPCProxy(t *testing.T, secure bool, groups, server string) *lbtest.Balancer {
	t.Helper()
	b := lbtest.New(t)
	listen := "listen 127.0.0.1:8080;"
	if secure {
		pair := harness.NewKeyPair(t)
		b.Write("c.crt", string(pair.Certificate))
		b.Write("c.key", string(pair.Key))
		listen = "listen 127.0.0.1:8080 ssl; ssl_certificate " + b.Dir + "/c.crt; ssl_certificate_key " + b.Dir + "/c.key;"
	}
	text := "error_log stderr info; events {} http { access_log off; " + groups +
		" server { " + listen + " http2 on; client_max_body_size 0; " + server + " } }"
	if _, err := b.Reload(text); err != nil {
		t.Fatal(err)
	}
	return b
}

// TestGRPCDeadlineAtServer has the server reset a call with CANCEL at its deadline. The client must see a cancellation,
// not a 502 (unavailable), and the server must not be marked as failed.
func TestGRPCDeadlineAtServer(t *testing.T) {
	t.Parallel()
	g := startGreeter(t, "one")
	// If the deadline passes while the server still reads the headers, it responds with a status instead of a reset.
	b := startGRPCProxy(t, false, "upstream app { server "+g.addr+" max_fails=1; server "+startGreeter(t, "two").addr+" backup; }",
		"location / { grpc_pass grpc://app; } location = /t.T/Silent { grpc_pass grpc://app; grpc_set_header grpc-timeout 1S; }")
	c := dialGRPC(t, b.Addr("127.0.0.1:8080"), false)
	if _, err := call(timeoutContext(t), c, "Silent", ""); status.Code(err) != codes.Canceled {
		t.Error(err)
	}
	var from metadata.MD
	if _, err := call(timeoutContext(t), c, "Unary", "x", grpc.Header(&from)); err != nil || from.Get("server-name")[0] != "one" {
		t.Errorf("the next call: %v, %v", from, err)
	}
}

func serverTLS(t *testing.T) grpc.ServerOption {
	t.Helper()
	pair := harness.NewKeyPair(t)
	c, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return grpc.Creds(credentials.NewServerTLSFromCert(&c))
}

// TestGRPCCalls makes every kind of call with grpc-go, over cleartext and over TLS on both sides.
func TestGRPCCalls(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprintf("TLS %v", secure), func(t *testing.T) {
			t.Parallel()
			pass := "grpc://"
			var options []grpc.ServerOption
			if secure {
				pass = "grpcs://"
				options = append(options, serverTLS(t))
			}
			g := startGreeter(t, "one", options...)
			b := startGRPCProxy(t, secure, "", "location / { grpc_pass "+pass+g.addr+"; } "+
				// Hide the client's deadline from the server, so that the server does not act on it first.
				"location = /t.T/Wait { grpc_pass "+pass+g.addr+"; grpc_set_header grpc-timeout ''; }")
			c := dialGRPC(t, b.Addr("127.0.0.1:8080"), secure)
			testUnary(t, c)
			testServerStreaming(t, c)
			testClientStreaming(t, c)
			testBidiStreaming(t, c)
			testErrorStatus(t, c)
			testCancellation(t, c, g)
			testLargeMessage(t, c)
			testConcurrentCalls(t, c)
			if t.Failed() {
				t.Log(b.Errors)
			}
		})
	}
}

func testUnary(t *testing.T, c *grpc.ClientConn) {
	var head, trailer metadata.MD
	got, err := call(timeoutContext(t), c, "Unary", "hello", grpc.Header(&head), grpc.Trailer(&trailer))
	if err != nil || got != "hello" || fmt.Sprint(head["server-name"]) != "[one]" ||
		fmt.Sprint(trailer["x-end"]) != "[of /t.T/Unary]" || trailer["x-end-bin"][0] != "\x00\x01\xff" {
		t.Errorf("unary: %q %v, header %v, trailer %v", got, err, head, trailer)
	}
}

func openStream(t *testing.T, ctx context.Context, c *grpc.ClientConn, method string) grpc.ClientStream {
	s, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/t.T/"+method)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func send(t *testing.T, s grpc.ClientStream, text string) {
	m := []byte(text)
	if err := s.SendMsg(&m); err != nil {
		t.Errorf("send: %v", err)
	}
}

// receive returns the next message, or the error that ended the stream.
func receive(s grpc.ClientStream) (string, error) {
	var m []byte
	err := s.RecvMsg(&m)
	return string(m), err
}

func testServerStreaming(t *testing.T, c *grpc.ClientConn) {
	s := openStream(t, timeoutContext(t), c, "Many")
	send(t, s, "again")
	_ = s.CloseSend()
	n := 0
	for {
		m, err := receive(s)
		if err != nil {
			if !errors.Is(err, io.EOF) || n != 1000 {
				t.Errorf("server streaming: %d messages, %v; want 1000, EOF", n, err)
			}
			return
		}
		if m != "again" {
			t.Errorf("message %q", m)
		}
		n++
	}
}

func testClientStreaming(t *testing.T, c *grpc.ClientConn) {
	s := openStream(t, timeoutContext(t), c, "Sum")
	for range 1000 {
		send(t, s, "0123456789")
	}
	_ = s.CloseSend()
	if m, err := receive(s); m != "10000" || err != nil {
		t.Errorf("client streaming: %q %v", m, err)
	}
}

// testBidiStreaming sends each message after the response to the previous one.
func testBidiStreaming(t *testing.T, c *grpc.ClientConn) {
	s := openStream(t, timeoutContext(t), c, "Both")
	for i := range 100 {
		text := fmt.Sprint("message ", i)
		send(t, s, text)
		if m, err := receive(s); m != text || err != nil {
			t.Fatalf("both ways: %q %v", m, err)
		}
	}
	_ = s.CloseSend()
	if _, err := receive(s); !errors.Is(err, io.EOF) {
		t.Errorf("both ways: %v", err)
	}
	if got := s.Trailer()["x-end"]; fmt.Sprint(got) != "[of /t.T/Both]" {
		t.Errorf("bidirectional streaming: trailer %v", s.Trailer())
	}
}

func testErrorStatus(t *testing.T, c *grpc.ClientConn) {
	_, err := call(timeoutContext(t), c, "Fail", "x")
	if s := status.Convert(err); s.Code() != codes.NotFound || s.Message() != "no such thing: x, 100 % €" {
		t.Errorf("failing: %v", err)
	}
	s := openStream(t, timeoutContext(t), c, "Early") // the server responds before the client has finished
	for range 100 {
		m := make([]byte, 100<<10)
		if s.SendMsg(&m) != nil {
			break
		}
	}
	if _, err := receive(s); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("early end: %v", err)
	}
}

// testCancellation ends calls by deadline and by explicit cancellation, and checks that the server notices.
func testCancellation(t *testing.T, c *grpc.ClientConn, g *greeter) {
	for timeout, arrived := 100*time.Millisecond, false; !arrived; timeout *= 2 { // on a busy machine the call takes longer to arrive
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		if _, err := call(ctx, c, "Wait", "x"); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("deadline: %v", err)
		}
		cancel()
		for arrived = len(g.callArrived) > 0; len(g.callArrived) > 0; <-g.callArrived {
			<-g.callCanceled
		}
	}
	ctx, leave := context.WithCancel(t.Context())
	s := openStream(t, ctx, c, "Both")
	send(t, s, "hello")
	if m, err := receive(s); m != "hello" {
		t.Errorf("before leaving: %q %v", m, err)
	}
	leave()
	<-g.callCanceled
}

func testLargeMessage(t *testing.T, c *grpc.ClientConn) {
	text := strings.Repeat("0123456789abcdef", 1<<20) // 16 MiB
	if got, err := call(timeoutContext(t), c, "Unary", text); got != text || err != nil {
		t.Errorf("large: %d bytes, %v", len(got), err)
	}
}

func testConcurrentCalls(t *testing.T, c *grpc.ClientConn) {
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			s := openStream(t, timeoutContext(t), c, "Both")
			for j := range 20 {
				text := fmt.Sprint(i, " ", j)
				send(t, s, text)
				if m, err := receive(s); m != text || err != nil {
					t.Errorf("of many: %q %v", m, err)
					return
				}
			}
			_ = s.CloseSend()
			if _, err := receive(s); !errors.Is(err, io.EOF) {
				t.Errorf("of many: %v", err)
			}
		})
	}
	all.Wait()
}

// TestGRPCFailover checks that calls fail over to the other server, and that weir reports its own errors as gRPC
// statuses.
func TestGRPCFailover(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	one := startGreeter(t, "one")
	two := startGreeter(t, "two")
	recipe := "location / { grpc_pass grpc://greeters; error_page 502 = @unavailable; error_page 504 = @late; } " +
		"location /t.T/Wait { grpc_pass grpc://greeters; error_page 504 = @late; grpc_read_timeout 2s; } " +
		"location @unavailable { default_type application/grpc; add_header grpc-status 14; add_header grpc-message unavailable; return 200 ''; } " +
		"location @late { default_type application/grpc; add_header grpc-status 4; add_header grpc-message 'deadline exceeded'; return 200 ''; }"
	b := startGRPCProxy(t, false, "upstream greeters { server "+one.addr+" max_fails=0; server "+two.addr+" max_fails=0; }", recipe)
	c := dialGRPC(t, b.Addr("127.0.0.1:8080"), false)
	sendRequest := func() (string, error) {
		var head metadata.MD
		_, err := call(timeoutContext(t), c, "Unary", "x", grpc.Header(&head))
		return strings.Join(head["server-name"], " "), err
	}
	by := func() string {
		name, err := sendRequest()
		if err != nil {
			t.Errorf("%v\n%s", err, b.Errors)
		}
		return name
	}
	if first, second := by(), by(); first == second {
		t.Errorf("both calls were served by %s", first)
	}
	one.GracefulStop()
	// A call in flight when the connection closes may have been executed, so it is not retried. Of two consecutive
	// calls, one was meant for the stopped server.
	for row, until := 0, time.Now().Add(time.Minute); row < 2; row++ {
		if name, err := sendRequest(); name != "two" || err != nil {
			row = -1
		}
		if time.Now().After(until) {
			t.Fatalf("no call failed over to the other server\n%s", b.Errors)
		}
	}
	for range 20 {
		if name := by(); name != "two" {
			t.Errorf("answered by %q", name)
		}
	}
	if _, err := call(timeoutContext(t), c, "Wait", "x"); status.Code(err) != codes.DeadlineExceeded || status.Convert(err).Message() != "deadline exceeded" {
		t.Errorf("silent server: %v", err)
	}
	cut := openStream(t, timeoutContext(t), c, "Both")
	send(t, cut, "x")
	if m, err := receive(cut); m != "x" {
		t.Errorf("before the server dies: %q %v", m, err)
	}
	two.Stop()
	if _, err := receive(cut); status.Code(err) != codes.Internal { // how clients report a stream reset
		t.Errorf("server killed during a stream: got %v, want Internal", err)
	}
	if _, err := call(timeoutContext(t), c, "Unary", "x"); status.Code(err) != codes.Unavailable || status.Convert(err).Message() != "unavailable" {
		t.Errorf("no server: %v", err)
	}
}

// TestGRPCReload checks that streams survive a reload.
func TestGRPCReload(t *testing.T) {
	t.Parallel()
	one := startGreeter(t, "one")
	two := startGreeter(t, "two")
	conf := func(addr string) string {
		return "error_log stderr info; events {} http { access_log off; server { listen 127.0.0.1:8080; http2 on; location / { grpc_pass " + addr + "; } } }"
	}
	b := lbtest.Start(t, conf(one.addr))
	c := dialGRPC(t, b.Addr("127.0.0.1:8080"), false)
	s := openStream(t, timeoutContext(t), c, "Both")
	for i := range 10 {
		send(t, s, "x")
		if m, err := receive(s); m != "x" || err != nil {
			t.Fatalf("after %d reloads: %q %v\n%s", i, m, err, b.Errors)
		}
		to := one
		if i%2 == 0 {
			to = two
		}
		if _, err := b.Reload(conf(to.addr)); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(must(s.Header())["server-name"]); got != "[one]" {
		t.Errorf("the stream is served by %s, want [one]", got)
	}
	_ = s.CloseSend()
	if _, err := receive(s); !errors.Is(err, io.EOF) {
		t.Errorf("end: %v", err)
	}
}

func must(m metadata.MD, _ error) metadata.MD { return m }
