package discovery

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/host"
)

// countingMachine counts the connections of another machine.
type countingMachine struct {
	host.Machine
	dials atomic.Int32
}

func (m *countingMachine) Dial(ctx context.Context, options net.Dialer, network, address string) (net.Conn, error) {
	m.dials.Add(1)
	return m.Machine.Dial(ctx, options, network, address)
}

func TestResolverUsesItsHost(t *testing.T) {
	t.Parallel()
	server := dnstest.Start(t)
	server.SetHost("app.test", 60, "192.0.2.1")
	machine := &countingMachine{Machine: host.Host{}.Machine()}
	r := New()
	r.SetHost(host.Simulated(machine))
	_, err := r.Lookup(t.Context(), "app.test", &config.Resolver{Servers: []string{server.Addr}})
	if err != nil || machine.dials.Load() == 0 {
		t.Errorf("got %v after %d dials", err, machine.dials.Load())
	}
}

func TestKubernetesAPIUsesItsHost(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	machine := &countingMachine{Machine: host.Host{}.Machine()}
	api := NewKubernetesAPI(&config.DiscoveryProvider{Address: server.Listener.Addr().String(), Timeout: time.Minute}, "", nil)
	defer api.Close()
	api.SetHost(host.Simulated(machine))
	err := api.Do(t.Context(), http.MethodGet, "/", nil, nil)
	if StatusCode(err) != http.StatusNotFound || machine.dials.Load() == 0 {
		t.Errorf("got %v after %d dials", err, machine.dials.Load())
	}
}
