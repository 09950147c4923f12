package clustertest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/loopback"
	"github.com/weir-lb/weir/cluster-test/measured"
	"github.com/weir-lb/weir/cluster-test/process"
	"github.com/weir-lb/weir/cluster-test/program"
)

// overload is what some peers do to a balancer, while it serves others as if nothing were.
type overload struct {
	name   string
	peers  int            // how many do it at a time
	most   int            // and in the measurement, if more
	client func(p *peer)  // what a client does, again and again until the end
	server func(net.Conn) // what a server does with a connection: that of /rude, which the clients ask unless they do something else
	shared bool           // the server is one of three for everybody, too
	files  int            // descriptors that weir may have; 0: plenty
	env    string         // of weir
	user   string         // the directive, where the program would serve as somebody who may not read the files
	full   bool           // the disk of its logs has room for a few lines
	other  bool           // the program is not weir: a polite client that it fails asks no more, and the test goes on

	control bool   // polite clients also ask a second process, which shares only machine and servers with the overload
	servers string // the lines of those that are polite; empty: there are none yet
}

// site is a balancer between servers of the test's own, and its clients.
type site struct {
	*process.Process
	t                  *testing.T
	dir                string
	plain, secure, h2c string // where it listens
}

// siteConf is understood by nginx 1.22, too. Everything that is not here has its default.
const siteConf = `daemon off; %[10]s worker_processes 2; worker_rlimit_nofile %[1]d; error_log logs/error.log info; pid pid;
events { worker_connections %[2]d; }
http { access_log logs/access.log; ssl_certificate c.pem; ssl_certificate_key k.pem; %[3]s
	client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
	upstream servers { %[4]s %[5]s }
	server { listen %[7]s backlog=4096; listen %[8]s ssl http2 backlog=4096; listen %[9]s http2 backlog=4096;
		location / { proxy_pass http://servers; } location /rude { proxy_pass http://%[6]s; proxy_read_timeout 60s; } } }`

// conf is that of a site with the servers that an overload needs.
func (o *overload) conf(s *site) string {
	files, timeouts, rude, third := 8000, "", rudeServer(s.t, o), ""
	if o.files != 0 {
		files = o.files / 2 // for each of the two workers
	}
	if o.shared {
		timeouts, third = "proxy_connect_timeout 1s; proxy_read_timeout 1s;", "server "+rude+";"
	}
	if o.servers == "" {
		o.servers = fmt.Sprintf("server %s; server %s;", politeServer(s.t), politeServer(s.t))
	}
	return fmt.Sprintf(siteConf, files, files*7/8, timeouts, o.servers, third, rude, s.plain, s.secure, s.h2c, o.user)
}

// startSite starts weir, or another program with the options of nginx.
func startSite(t *testing.T, path string, o *overload) *site {
	t.Helper()
	s := &site{t: t, dir: t.TempDir(), plain: freeAddress(t), secure: freeAddress(t), h2c: freeAddress(t)}
	logs, pair := filepath.Join(s.dir, "logs"), certificate(t)
	err := os.Mkdir(logs, 0o700)
	for name, text := range map[string][]byte{"c.pem": pair.Certificate, "k.pem": pair.Key, "conf": []byte(o.conf(s))} {
		err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, name), text, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	args := []string{path, "-p", s.dir, "-c", filepath.Join(s.dir, "conf")}
	if o.full {
		args = append([]string{o.unshare(t), "-m", "sh", "-c", `mount -t tmpfs -o size=16k none "$0" && exec "$@"`, logs}, args...)
	}
	s.Process, err = process.Start(process.Options{Name: path, Program: args[0], Args: args[1:], Env: []string{o.env}, Log: filepath.Join(s.dir, "output")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Stop(syscall.SIGTERM, limit) })
	if err := s.Await(t.Context(), limit, func() error { return answers(s.plain) }); err != nil {
		t.Fatal(err)
	}
	return s
}

func (*overload) unshare(t *testing.T) string {
	t.Helper()
	program.Root(t)
	return program.Need(t, "unshare")
}

// largePage is the reply to /large.
var largePage = bytes.Repeat([]byte("x"), 1<<20)

func politeServer(t *testing.T) string {
	t.Helper()
	l := listenTCP(t)
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { //nolint:errcheck // it ends with the listener
		io.Copy(io.Discard, r.Body) //nolint:errcheck // who breaks off is not answered
		if r.URL.Path == "/large" {
			w.Write(largePage) //nolint:errcheck // the client may have gone
			return
		}
		io.WriteString(w, "ok") //nolint:errcheck // likewise
	}))
	return l.Addr().String()
}

func listenTCP(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

func rudeServer(t *testing.T, o *overload) string {
	t.Helper()
	if o.server == nil && o.shared {
		return loopback.Hanging(t).String()
	}
	l := listenTCP(t)
	go func() {
		for o.server != nil {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go o.server(conn)
		}
	}()
	return l.Addr().String()
}

// polite are clients who ask for a small page all the time, by HTTP/1.1 and by HTTP/2, over connections that they keep and
// over new ones.
type polite struct {
	failed  func(format string, args ...any)
	clients []*http.Client
	urls    []string
}

func newPolite(s *site, o *overload) *polite {
	p := &polite{failed: s.t.Errorf}
	if o.other {
		p.failed = s.t.Logf
	}
	for i := range 6 {
		url, t := "http://"+s.plain+"/", &http.Transport{DisableKeepAlives: i == 0}
		if i >= 4 {
			url, t = "https://"+s.secure+"/", &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		}
		s.t.Cleanup(t.CloseIdleConnections)
		p.clients, p.urls = append(p.clients, &http.Client{Transport: t, Timeout: limit}), append(p.urls, url)
	}
	return p
}

// ask has each client ask so many times, and returns how long each reply took.
func (p *polite) ask(t *testing.T, times int) measured.Times {
	var mu sync.Mutex
	var all measured.Times
	var clients sync.WaitGroup
	for i, client := range p.clients {
		clients.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for range times {
				<-tick.C
				begin := time.Now()
				body, err := get(client, p.urls[i])
				took := time.Since(begin)
				if err != nil || body != "ok" {
					p.failed("a polite client of %s: %.60q %v", p.urls[i], body, err)
					return
				}
				mu.Lock()
				all = append(all, took)
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	return all
}

func get(client *http.Client, url string) (string, error) {
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return string(body), err
}

// peer is one that overloads the balancer.
type peer struct {
	context.Context
	*site
	number int
}

// dial opens a connection that ends with the peer at the latest.
func (p *peer) dial(addr string) net.Conn {
	conn, err := (&net.Dialer{}).DialContext(p, "tcp", addr)
	if err != nil {
		return nil
	}
	context.AfterFunc(p, func() { conn.Close() })
	return conn
}

// wait returns false at the end.
func (p *peer) wait(d time.Duration) bool {
	select {
	case <-p.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// drip sends a text, then pieces, until the connection ends.
func (p *peer) drip(addr, text string, every time.Duration, piece func(i int) string) {
	conn := p.dial(addr)
	if conn == nil {
		return
	}
	defer conn.Close()
	for i := 0; ; i++ {
		if _, err := io.WriteString(conn, text); err != nil || !p.wait(every) {
			return
		}
		text = piece(i)
	}
}

// hold sends a text and reads what comes until the connection ends.
func (p *peer) hold(addr, text string) {
	if conn := p.dial(addr); conn != nil {
		defer conn.Close()
		io.WriteString(conn, text) //nolint:errcheck // reading tells
		io.Copy(io.Discard, conn)  //nolint:errcheck // it ends at the end at the latest
	}
}

// begin has the peers do what they do until the test is told to end it, which returns when all have ended.
func (o *overload) begin(s *site) (end func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	for i := range o.peers {
		all.Go(func() {
			p := &peer{Context: ctx, site: s, number: i}
			for p.wait(time.Duration(i%100) * time.Millisecond / 10) {
				o.client(p)
				if !p.wait(tenth) {
					return
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}
