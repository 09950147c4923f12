package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

// startPprof starts the pprof server if one is configured.
func (n *Node) startPprof() (err error) {
	if n.opts.PprofAddr != "" {
		n.pprofServer, err = servePprof(n.opts.Host, n.opts.PprofAddr)
	}
	return err
}

func (n *Node) stopPprof() error {
	p := n.pprofServer
	n.pprofServer = nil
	if p == nil {
		return nil
	}
	return p.Close()
}

// servePprof serves net/http/pprof for `make profile`. Only loopback addresses are allowed, because profiles reveal
// what the process handles.
func servePprof(h host.Host, address string) (io.Closer, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, fmt.Errorf("start pprof server: %w", err)
	}
	if !addr.Addr().IsLoopback() {
		return nil, fmt.Errorf("start pprof server: %s is not a loopback address", address)
	}
	listener, err := h.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("start pprof server: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go server.Serve(listener) //nolint:errcheck // it ends by Close only
	return server, nil
}
