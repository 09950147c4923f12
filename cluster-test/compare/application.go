package main

import (
	"context"
	"embed"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
)

// apps holds a script for PHP-FPM and one for uWSGI. They respond as the request's X-Respond header tells them.
//
//go:embed apps
var apps embed.FS

// applicationServers is a real PHP-FPM and a real uWSGI, which nginx and weir share.
type applicationServers struct {
	dir     string // holds the scripts and the sockets
	running []*process.Process
}

// startApplicationServers starts the servers in dir/apps. The error is exec.ErrNotFound if one is not installed.
func startApplicationServers(ctx context.Context, dir string) (*applicationServers, error) {
	if err := os.CopyFS(dir, apps); err != nil {
		return nil, err
	}
	s := &applicationServers{dir: filepath.Join(dir, "apps")}
	pool := "error_log = /proc/self/fd/2\n[www]\nlisten = " + s.dir + "/php\npm = static\npm.max_children = 3\n"
	if err := os.WriteFile(s.dir+"/fpm.conf", []byte(pool), 0o644); err != nil {
		return nil, err
	}
	found, _ := filepath.Glob("/usr/sbin/php-fpm*") // Debian's name ends in the version
	fpm := append(found, "php-fpm")[0]
	err := s.start(ctx, "php", fpm, "--nodaemonize", "--allow-to-run-as-root", "--fpm-config", s.dir+"/fpm.conf")
	if err == nil {
		err = s.start(ctx, "uwsgi", "uwsgi_python3", "--wsgi-file", s.dir+"/respond.py", "--die-on-term", "--disable-logging",
			"--fastcgi-socket", s.dir+"/fastcgi", "--scgi-socket", s.dir+"/scgi", "--uwsgi-socket", s.dir+"/uwsgi")
	}
	if err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// start runs a program and waits until it listens on the socket.
func (s *applicationServers) start(ctx context.Context, socket, program string, args ...string) error {
	if _, err := exec.LookPath(program); err != nil {
		return fmt.Errorf("%w; apt-get install php-fpm uwsgi-plugin-python3", err)
	}
	socket = filepath.Join(s.dir, socket)
	p, err := process.Start(process.Options{Name: filepath.Base(program), Program: program, Args: args, LogFile: socket + ".log"})
	if err != nil {
		return err
	}
	s.running = append(s.running, p)
	return p.AwaitReady(ctx, time.Minute, func() error {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (s *applicationServers) stop() {
	for _, p := range s.running {
		p.Stop(syscall.SIGTERM, 5*time.Second)
	}
}

// applicationSockets lists the sockets of applicationServers with their protocols.
func applicationSockets() []struct{ name, protocol string } {
	return []struct{ name, protocol string }{{"php", "fastcgi"}, {"uwsgi", "uwsgi"}, {"scgi", "scgi"}, {"fastcgi", "fastcgi"}}
}

// newTrial generates a case for one of the sockets: every odd header, and random requests.
func (s *applicationServers) newTrial(number uint64) trial {
	sockets := applicationSockets()
	socket := sockets[number%uint64(len(sockets))]
	t := newOddHeaderTrial(socket.protocol, "unix:"+filepath.Join(s.dir, socket.name),
		socket.protocol+"_param SCRIPT_FILENAME "+s.dir+"/respond.php;")
	if socket.protocol == "uwsgi" {
		// uWSGI sends an HTTP status line. After one, weir tolerates a space in a header name, as it does with proxy_pass.
		t.requests = slices.DeleteFunc(t.requests, func(q *request) bool {
			name, _, hasColon := strings.Cut(q.response.odd, ":")
			return hasColon && strings.Contains(name, " ")
		})
	}
	r := rand.New(rand.NewPCG(number, 4))
	for range 30 {
		t.requests = append(t.requests, newRequest(r))
	}
	for _, q := range t.requests {
		q.toApplication = true
		q.host = strings.ToLower(q.host) // weir normalizes HTTP_HOST, as newer nginx does
		q.abort = false                  // only origin can hold a response back until the client has left
	}
	return t
}

// respondHeader returns the request header that makes a real application send a.
func respondHeader(a response) string {
	headers := a.oddLines()
	if a.odd == "" {
		headers = append(headers, fmt.Sprintf("Status: %d Told", a.status))
	}
	if a.framing == "length" {
		headers = append(headers, fmt.Sprint("Content-Length: ", len(strings.Join(a.chunks, ""))))
	}
	sizes := []int{}
	for _, chunk := range a.chunks {
		sizes = append(sizes, len(chunk))
	}
	text, _ := json.Marshal(map[string]any{"headers": append(headers, a.headers...), "chunks": sizes}) // never fails for these types
	return "X-Respond: " + base64.StdEncoding.EncodeToString(text)
}

// checkApplicationsRespond fails unless weir gets a response from each socket. Without it, a broken script would make
// nginx and weir agree on an error.
func (p *proxyPair) checkApplicationsRespond(ctx context.Context, s *applicationServers) error {
	for n, socket := range applicationSockets() {
		t := s.newTrial(uint64(n))
		text, _ := render(t.conf, nil)
		if err := p.weir.start(ctx, p.weir.expandConf(text, p.files, p.refusing)); err != nil {
			return err
		}
		q := &request{protocol: "plain", method: "GET", target: "/", host: "a", response: response{status: 201}, toApplication: true}
		got := send(p.weir, q.forProxy(p.weir), func() {})
		p.weir.stop()
		if got.status != "201" {
			return errors.New("the application on the socket " + socket.name + " responds with " + got.status + process.LastLines(p.weir.logFile(), 5))
		}
	}
	return nil
}
