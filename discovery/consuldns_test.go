package discovery

import (
	"bytes"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startConsul runs a Consul agent with instances of the service "web", and returns the address of its name server.
func startConsul(t *testing.T, instances int) string {
	at := loopback.FreePortRange(t, 4)
	settings := fmt.Sprintf("disable_update_check = true\nports { http = %d, dns = %d, server = %d, serf_lan = %d, serf_wan = -1, grpc = -1 }",
		at.Port(), at.Port()+1, at.Port()+2, at.Port()+3)
	addr := at.Addr().String()
	agent := exec.CommandContext(t.Context(), program.RequireFromConda(t, "consul"), "agent", "-dev", "-bind", addr, "-client", addr, "-hcl", settings)
	var output bytes.Buffer
	agent.Stderr = &output
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := agent.Wait()
		if t.Failed() {
			t.Logf("consul: %v\n%s", err, &output)
		}
	})
	retry := time.Tick(50 * time.Millisecond)
	deadline := time.Now().Add(time.Minute)
	for i := 1; i <= instances; {
		body := fmt.Sprintf(`{"Node": "n%d", "Address": "192.0.2.%[1]d", "Service": {"Service": "web", "Port": 80}}`, i)
		request, _ := http.NewRequest(http.MethodPut, "http://"+at.String()+"/v1/catalog/register", strings.NewReader(body))
		response, err := http.DefaultClient.Do(request)
		if err == nil {
			response.Body.Close()
		}
		switch {
		case err == nil && response.StatusCode == http.StatusOK:
			i++
		case time.Now().After(deadline):
			t.Fatalf("cannot register an instance: %v, %v", response, err)
		default:
			<-retry
		}
	}
	return fmt.Sprintf("%s:%d", addr, at.Port()+1)
}

func TestConsulDNSGivesAllInstances(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	const instances = 100
	resolver := &config.Resolver{Servers: []string{startConsul(t, instances)}}
	for _, question := range []config.Question{{Host: "service.consul", Service: "web"}, {Host: "web.service.consul"}} {
		sizes := make(chan int, 100)
		stop := New().Watch(config.Query{Question: question, Resolver: resolver, Timeout: time.Minute}, func(u WatchUpdate) {
			sizes <- numAddrs(u)
		})
		deadline := time.After(time.Minute)
		for n := 0; n != instances; {
			select {
			case n = <-sizes:
			case <-deadline:
				t.Fatalf("%v has %d servers", question, n)
			}
		}
		stop()
	}
}
