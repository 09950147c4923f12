package traffic

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

// interopCases returns the gRPC interoperability tests that need only a server.
func interopCases(conn *grpc.ClientConn) map[string]func(context.Context) {
	client := testgrpc.NewTestServiceClient(conn)
	with := func(f func(context.Context, testgrpc.TestServiceClient, ...grpc.CallOption)) func(context.Context) {
		return func(ctx context.Context) { f(ctx, client) }
	}
	return map[string]func(context.Context){
		"empty_unary": with(interop.DoEmptyUnaryCall), "large_unary": with(interop.DoLargeUnaryCall),
		"client_streaming": with(interop.DoClientStreaming), "server_streaming": with(interop.DoServerStreaming),
		"ping_pong": with(interop.DoPingPong), "empty_stream": with(interop.DoEmptyStream),
		"timeout_on_sleeping_server": with(interop.DoTimeoutOnSleepingServer), "cancel_after_begin": with(interop.DoCancelAfterBegin),
		"cancel_after_first_response": with(interop.DoCancelAfterFirstResponse), "custom_metadata": with(interop.DoCustomMetadata),
		"status_code_and_message": with(interop.DoStatusCodeAndMessage), "special_status_message": with(interop.DoSpecialStatusMessage),
		"unimplemented_service": func(ctx context.Context) {
			interop.DoUnimplementedService(ctx, testgrpc.NewUnimplementedServiceClient(conn))
		},
		"unimplemented_method": func(ctx context.Context) { interop.DoUnimplementedMethod(ctx, conn) },
	}
}

// TestGRPCInterop proxies gRPC's interop client to its interop server. The client exits when a case fails, so it runs
// in a child process.
func TestGRPCInterop(t *testing.T) {
	const target, trust = "WEIR_INTEROP_TARGET", "WEIR_INTEROP_TRUST"
	if addr := os.Getenv(target); addr != "" {
		runInteropClient(t, addr, os.Getenv(trust))
		return
	}
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	testgrpc.RegisterTestServiceServer(server, interop.NewTestServer())
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	for _, secure := range []bool{false, true} {
		b := startGRPCProxy(t, secure, "", "location / { grpc_pass grpc://"+l.Addr().String()+"; }")
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestGRPCInterop$")
		cmd.Env = append(os.Environ(), target+"="+b.Addr("127.0.0.1:8080"), fmt.Sprintf("%s=%v", trust, secure))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("TLS %v: %v\n%s", secure, err, out)
		}
	}
}

func runInteropClient(t *testing.T, addr, secure string) {
	trust := insecure.NewCredentials()
	if secure == "true" {
		trust = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
	}
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(trust))
	if err != nil {
		t.Fatal(err)
	}
	for name, run := range interopCases(conn) {
		t.Log(name)
		run(t.Context())
	}
}

// TestGRPCBusyStream checks that Go's client, which sends a PING after each received message to probe the link, is not
// disconnected for it. It is not parallel: while other tests keep all threads busy, the Go runtime polls the network only
// every 10 ms, and each of the round trips needs several polls.
func TestGRPCBusyStream(t *testing.T) {
	g := startGreeter(t, "one")
	b := startGRPCProxy(t, false, "", "location / { grpc_pass "+g.addr+"; }")
	s := openStream(t, timeoutContext(t), dialGRPC(t, b.Addr("127.0.0.1:8080"), false), "Both")
	for i := range 2000 {
		send(t, s, "word")
		if got, err := receive(s); err != nil || got != "word" {
			t.Fatalf("message %d: %q %v", i, got, err)
		}
	}
}
