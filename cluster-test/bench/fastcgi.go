package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
)

// fastcgiServer returns the upstream and server blocks of the FastCGI cases, with the parameters of fastcgi.conf.
func fastcgiServer(s setup) string {
	keepalive := ""
	settings := ""
	if s.keepConn {
		keepalive = "keepalive 512; keepalive_requests 1000000000;"
		settings = "fastcgi_keep_conn on;"
	}
	if s.cached {
		settings = "fastcgi_cache_key $scheme$host$request_uri;"
	}
	for param := range strings.SplitSeq("SCRIPT_FILENAME $document_root$fastcgi_script_name, SCRIPT_NAME $fastcgi_script_name, "+
		"DOCUMENT_ROOT $document_root, DOCUMENT_URI $document_uri, REQUEST_METHOD $request_method, REQUEST_SCHEME $scheme, "+
		"REQUEST_URI $request_uri, QUERY_STRING $query_string, SERVER_PROTOCOL $server_protocol, HTTPS $https if_not_empty, "+
		"CONTENT_TYPE $content_type, CONTENT_LENGTH $content_length, REMOTE_ADDR $remote_addr, REMOTE_PORT $remote_port, "+
		"REMOTE_USER $remote_user, SERVER_ADDR $server_addr, SERVER_NAME $server_name, SERVER_PORT $server_port, "+
		"GATEWAY_INTERFACE CGI/1.1, SERVER_SOFTWARE nginx/$nginx_version, REDIRECT_STATUS 200", ", ") {
		settings += "\n            fastcgi_param " + param + ";"
	}
	return fmt.Sprintf(`    upstream php { server 127.0.0.1:%d; server 127.0.0.1:%d; %s }
    server {
%s        location / {
            fastcgi_pass php;
            %s
        }
    }
`, s.fastcgiPorts[0], s.fastcgiPorts[1], keepalive, nginxListen(s), settings)
}

// startFastCGIServers starts "bench fastcgi" on the load generator's CPUs. Call stop to stop it.
func (b *bench) startFastCGIServers(ctx context.Context) (stop func(), err error) {
	return b.startServers(ctx, "fastcgi", &b.base.fastcgiPorts[0], &b.base.fastcgiPorts[1])
}

// startServers chooses free ports and starts "bench COMMAND ADDRESS..." on the load generator's CPUs.
func (b *bench) startServers(ctx context.Context, command string, ports ...*int) (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{"-c", b.loadCPUs, self, command}
	for _, port := range ports {
		*port, err = freePort()
		if err != nil {
			return nil, err
		}
		args = append(args, fmt.Sprintf("127.0.0.1:%d", *port))
	}
	servers, err := process.Start(process.Options{Name: command, Program: "taskset", Args: args, LogFile: filepath.Join(b.dir, command+".log")})
	if err != nil {
		return nil, err
	}
	stop = func() { servers.Stop(syscall.SIGTERM, 3*time.Second) }
	err = servers.AwaitReady(ctx, 10*time.Second, func() error {
		conn, err := net.Dial("tcp", args[len(args)-1])
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// FastCGI record types.
const (
	recordBeginRequest = 1
	recordEndRequest   = 3
	recordStdin        = 5
	recordStdout       = 6
)

// fastcgiMain implements "bench fastcgi ADDRESS...". It responds with the records that PHP-FPM sends for a 1 KB page:
// no Content-Length and no empty STDOUT, in one write. PHP-FPM itself is too slow to keep a proxy busy.
func fastcgiMain(ctx context.Context, addrs []string) error {
	var response []byte
	record := func(kind byte, content string) {
		padding := -len(content) & 7
		response = append(response, 1, kind, 0, 1, byte(len(content)>>8), byte(len(content)), byte(padding), 0)
		response = append(append(response, content...), make([]byte, padding)...)
	}
	record(recordStdout, "Content-type: text/html; charset=UTF-8\r\n\r\n"+strings.Repeat("0123456789abcdef", 64))
	record(recordEndRequest, string(make([]byte, 8)))
	return serveAll(ctx, addrs, func(conn net.Conn) { serveFastCGI(conn, response) })
}

// serveAll serves each connection to addrs on its own goroutine, until ctx is done.
func serveAll(ctx context.Context, addrs []string, serve func(net.Conn)) error {
	for _, addr := range addrs {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		defer ln.Close()
		go acceptAll(ln, serve)
	}
	<-ctx.Done()
	return nil
}

// acceptAll serves each connection in a goroutine, until ln is closed.
func acceptAll(ln net.Listener, serve func(net.Conn)) {
	for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
		go serve(conn)
	}
}

func serveFastCGI(conn net.Conn, response []byte) {
	defer conn.Close()
	r := bufio.NewReaderSize(conn, 2048)
	var record [2048]byte
	for keepConn := false; ; {
		if _, err := io.ReadFull(r, record[:8]); err != nil {
			return
		}
		kind := record[1]
		size := int(binary.BigEndian.Uint16(record[4:]))
		if _, err := io.ReadFull(r, record[:min(size+int(record[6]), len(record))]); err != nil {
			return
		}
		switch {
		case kind == recordBeginRequest:
			keepConn = record[2]&1 != 0
		case kind == recordStdin && size == 0:
			if _, err := conn.Write(response); err != nil || !keepConn {
				return
			}
		}
	}
}
