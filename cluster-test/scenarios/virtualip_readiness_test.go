package scenarios

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startProxyingVIPCluster starts two nodes that pass /app to 10.77.0.50, which never responds to /app/wait. It returns the holder.
func startProxyingVIPCluster(t *testing.T, mainConf string, options ...func(*vipCluster)) (*vipCluster, *vipNode) {
	t.Helper()
	f := &vipCluster{t: t, dir: t.TempDir(), net: network.New(t, "10.77.0.0/24"), vip: "10.77.0.20", mainConf: mainConf}
	f.clusterConf = "address 10.77.0.20/24;"
	f.serverConf = "location /app { proxy_pass http://10.77.0.50:8080; }"
	l, err := f.addHost("app", 50).Listen("tcp", "10.77.0.50:8080")
	if err != nil {
		t.Fatal(err)
	}
	app := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/app/wait" {
			<-r.Context().Done()
		}
		io.WriteString(w, "app")
	})}
	go app.Serve(l)
	t.Cleanup(func() { app.Close() })
	for _, option := range options {
		option(f)
	}
	f.startAll(2)
	for _, n := range f.nodes {
		f.awaitLog(n, "this node is a member of cluster")
	}
	f.awaitAppResponse()
	return f, f.awaitHolders(1)[0]
}

func (f *vipCluster) awaitAppResponse() {
	f.t.Helper()
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.client.Dial}}
	f.awaitTrue("the application responds", func() bool {
		body, err := harness.GetBody(f.t.Context(), client, "http://"+f.vip+"/app")
		return err == nil && strings.HasSuffix(body, "app")
	})
}

func TestVirtualIPLeavesHolderWithoutRouteToBackends(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f, first := startProxyingVIPCluster(t, "")
	f.run(first.Host, "ip", "route", "add", "unreachable", "10.77.0.50")
	f.awaitAppResponse()

	f.run(first.Host, testbuild.Weir(t), "upgrade", "--watch", "5s", "-c", filepath.Join(f.dir, first.Name+".conf"))
	pid := harness.ReadPIDFile(filepath.Join(f.dir, first.Name+".pid"))
	t.Cleanup(func() { syscall.Kill(pid, syscall.SIGKILL) })
	first.done = nil // it belongs to the old process
	f.awaitStatus(f.otherNode(first), "is unable to reach an upstream")
	if log, err := os.ReadFile(filepath.Join(f.dir, first.Name+".log")); err != nil || strings.Contains(string(log), "ready again") {
		t.Errorf("the upgrade has ended the withdrawal (%v)", err)
	}

	f.run(first.Host, "ip", "route", "del", "unreachable", "10.77.0.50")
	f.awaitServing(first)
}

func TestVirtualIPLeavesHolderWithoutDescriptors(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f, first := startProxyingVIPCluster(t, "worker_rlimit_nofile 256;")
	var conns []io.Closer
	closeAll := func() {
		for _, conn := range conns {
			conn.Close()
		}
	}
	defer closeAll()
	other := f.otherNode(first)
	f.awaitTrue("the address moves", func() bool {
		for range min(4, 400-len(conns)) {
			conn, err := f.client.Dial(t.Context(), "tcp", first.Addr.String()+":80")
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, conn)
			io.WriteString(conn, "GET /app/wait HTTP/1.1\r\nHost: shop\r\n\r\n")
		}
		return other.hasAddr(f.vip)
	})
	f.awaitAppResponse()
	f.awaitStatus(other, "is unable to accept connections")
	closeAll()
	f.awaitServing(first)
}
