package clustertest

import (
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/examples/app"
	"github.com/weir-lb/weir/internal/testing/process"
)

// weirProcess is weir as a child process in front of two example backends, with a changeable configuration.
type weirProcess struct {
	*process.Process
	dir, addr string
	servers   []string // addresses
}

// startWeirProcess builds and starts weir with generation 0 of its configuration.
func startWeirProcess(t *testing.T) *weirProcess {
	t.Helper()
	b := &weirProcess{dir: t.TempDir()}
	for _, name := range []string{"one", "two"} {
		server := httptest.NewServer(app.New(name))
		t.Cleanup(server.Close)
		b.servers = append(b.servers, strings.TrimPrefix(server.URL, "http://"))
	}
	b.addr = freeAddress(t)
	b.writeGeneration(t, 0)
	b.start(t)
	return b
}

// start runs weir with the current configuration file.
func (b *weirProcess) start(t *testing.T) {
	t.Helper()
	var err error
	b.Process, err = process.Start(process.Options{
		Name: "weir", Program: buildWeir(t), Args: []string{"-p", b.dir, "-c", b.confPath()}, LogFile: filepath.Join(b.dir, "output"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Stop(syscall.SIGTERM, testTimeout) })
	if err = b.AwaitReady(t.Context(), testTimeout, func() error { return probeTCP(b.addr) }); err != nil {
		t.Fatal(err)
	}
}

// probeTCP returns an error unless addr accepts connections.
func probeTCP(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

func (b *weirProcess) confPath() string { return filepath.Join(b.dir, "weir.conf") }

// writeGeneration writes a generation of the configuration. Odd ones have an extra server and a different balancing
// method.
func (b *weirProcess) writeGeneration(t *testing.T, generation int) {
	t.Helper()
	extra := ""
	if generation%2 == 1 {
		extra = "least_conn; server " + b.servers[0] + " weight=2;"
	}
	text := fmt.Sprintf(`worker_processes 2;
error_log error.log notice;
pid weir.pid;
events {}
http {
    access_log access.log;
    keepalive_requests 100000000;
    map $http_upgrade $connection_upgrade { default upgrade; '' ''; }
    upstream servers { %s server %s; server %s; }
    server {
        listen %s;
        add_header X-Generation %d always;
        location / {
            proxy_pass http://servers;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection $connection_upgrade;
        }
    }
}
`, extra, b.servers[0], b.servers[1], b.addr, generation)
	b.replaceConf(t, text)
}

// replaceConf atomically replaces the configuration file.
func (b *weirProcess) replaceConf(t *testing.T, text string) {
	t.Helper()
	if err := os.WriteFile(b.confPath()+".new", []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(b.confPath()+".new", b.confPath()); err != nil {
		t.Fatal(err)
	}
}
