package scenarios

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// busySite is a sharedSite for heavy loads, whose configuration nginx accepts too.
type busySite struct {
	*sharedSite
	pids      map[*harness.Node][]int // of the programs that a node runs in place of weir
	dialSlots chan struct{}           // a dial in another namespace takes a thread
	completed atomic.Int64            // exchanges of the load
}

const (
	busyECDSAPort = 443
	busyRSAPort   = 444
	busyHTTP2Port = 82

	// clientTimeout is how long a client of a load waits before it tries again.
	clientTimeout = 5 * time.Second
)

const busySiteConf = `client_body_temp_path body; proxy_temp_path proxy;
	server {
		listen %s; listen 80 backlog=4096; listen 443 ssl backlog=4096; listen 82 http2;
		ssl_certificate guide.crt; ssl_certificate_key guide.key;
		location / {
			proxy_pass http://10.77.1.100; proxy_http_version 1.1; proxy_set_header X-Real-IP $remote_addr;
			proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
		}
		location /hang { proxy_pass http://10.77.1.101:81; }
		location /timeout { proxy_pass http://10.77.1.101:81; proxy_connect_timeout 3s; proxy_read_timeout 3s; }
		location /text { root .; gzip on; gzip_types *; gzip_comp_level 9; }
		location ~ ^/(?=a)(a+)+$ { return 200; }
		%s
	}
	server { listen 444 ssl backlog=4096; ssl_certificate rsa.crt; ssl_certificate_key rsa.key; }`

// newBusySite prepares the nodes, each of which may open a number of files. more is added to the first server.
func newBusySite(t *testing.T, files int, more string) *busySite {
	s := &busySite{sharedSite: newSharedSite(t, "10.77.1.200", false), pids: map[*harness.Node][]int{}, dialSlots: make(chan struct{}, 64)}
	s.AwaitRequestsAtShutdown = false
	hanging, err := s.subnet.Host("hanging", "10.77.1.101").Listen("tcp", ":81") // it accepts nothing
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hanging.Close() })
	tree, err := busySiteFiles()
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range s.Nodes {
		s.loadRules(n.Host, "flush ruleset") // the loads would fill the table of connections
		harness.WriteTree(t, n.Path(""), tree)
		_, port, _ := net.SplitHostPort(n.Addr)
		n.HTTP = fmt.Sprintf(busySiteConf, port, more)
		n.MainConf = fmt.Sprintf("worker_rlimit_nofile %d;", files)
	}
	s.setVirtualIP("")
	return s
}

// busySiteFiles returns a certificate for RSA-4096, and a text that takes long to compress.
var busySiteFiles = sync.OnceValues(func() (map[string]string, error) {
	key, err := rsa.GenerateKey(rand.Reader, 4096)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{"example.com"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	var text strings.Builder
	for i := range 50000 {
		fmt.Fprintln(&text, i*i)
	}
	return map[string]string{
		"rsa.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		"rsa.key": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
		"text":    text.String(),
	}, err
})

// processesOf returns the IDs of all processes of a node.
func (s *busySite) processesOf(n *harness.Node) (all []int) {
	roots := s.pids[n]
	if roots == nil {
		roots = []int{n.PID()}
	}
	for _, pid := range roots {
		all = slices.Concat(all, []int{pid}, descendants(pid))
	}
	return all
}

// pause stops processes for d, or until ctx is done.
func pause(ctx context.Context, pids []int, d time.Duration) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
	}
	sleepCtx(ctx, d)
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
}

// busyLoad is a number of clients, each of which repeats an exchange.
type busyLoad struct {
	clients  int
	exchange func(ctx context.Context) error
}

// run applies a load for a period.
func (s *busySite) run(load busyLoad, period time.Duration) {
	ctx, cancel := context.WithTimeout(s.T.Context(), period)
	defer cancel()
	var clients sync.WaitGroup
	for range load.clients {
		clients.Go(func() {
			for ctx.Err() == nil {
				if load.exchange(ctx) == nil {
					s.completed.Add(1)
				} else {
					sleepCtx(ctx, 500*time.Millisecond)
				}
			}
		})
	}
	clients.Wait()
}

// overload is like run, while node n gets only 20 ms of CPU time in every 100.
func (s *busySite) overload(n *harness.Node, load busyLoad, period time.Duration) {
	ctx, cancel := context.WithCancel(s.T.Context())
	var throttling sync.WaitGroup
	pids := s.processesOf(n)
	throttling.Go(func() {
		for ctx.Err() == nil {
			pause(ctx, pids, 80*time.Millisecond)
			sleepCtx(ctx, 20*time.Millisecond)
		}
	})
	s.run(load, period)
	cancel()
	throttling.Wait()
}

// withConn calls use with a new connection, which it closes when ctx is done.
func (s *busySite) withConn(ctx context.Context, port uint16, use func(net.Conn) error) error {
	s.dialSlots <- struct{}{}
	dialCtx, cancel := context.WithTimeout(ctx, time.Second)
	conn, err := s.Clients.Dial(dialCtx, "tcp", s.hostPort(port))
	cancel()
	<-s.dialSlots
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return use(conn)
}

// sendAndWait returns an exchange that sends text on a new connection, and waits for the first byte of the response.
func (s *busySite) sendAndWait(port uint16, text string, timeout time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		return s.withConn(ctx, port, func(conn net.Conn) error {
			conn.SetDeadline(time.Now().Add(timeout))
			io.WriteString(conn, text)
			_, err := conn.Read(make([]byte, 1))
			return err
		})
	}
}

// handshakeStorm repeats one ClientHello, which costs the server a key exchange and a signature, and the test next to nothing.
func (s *busySite) handshakeStorm(port uint16) busyLoad {
	client, server := net.Pipe()
	defer server.Close()
	go tls.Client(client, &tls.Config{ServerName: "example.com"}).Handshake()
	hello := make([]byte, 16<<10)
	n, _ := server.Read(hello)
	return busyLoad{clients: 2000, exchange: s.sendAndWait(port, string(hello[:n]), clientTimeout)}
}

// requests returns a load of plain requests for a path.
func (s *busySite) requests(clients int, path string) busyLoad {
	request := "GET " + path + " HTTP/1.1\r\nHost: a\r\nAccept-Encoding: gzip\r\n\r\n"
	return busyLoad{clients: clients, exchange: s.sendAndWait(80, request, harness.Timeout)}
}
