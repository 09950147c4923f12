package ingress

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	scaleIngresses = 3000
	scaleEndpoints = 10000
	scaleTrials    = 20
	scaleChanges   = 100
	scrapeInterval = 5 * time.Second
)

// setEndpoints writes the EndpointSlice of a Service without a selector.
func (e *environment) setEndpoints(service string, addrs ...string) error {
	var endpoints []string
	for _, addr := range addrs {
		endpoints = append(endpoints, "{addresses: ["+addr+"], conditions: {ready: true}}")
	}
	return e.Apply("app", fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{name: http, port: 8080}],
		metadata: {name: %s, labels: {kubernetes.io/service-name: %[1]s}}, endpoints: [%s]}`, service, strings.Join(endpoints, ", ")))
}

func (e *environment) addService(name string, addrs ...string) error {
	err := e.Apply("app", fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {clusterIP: None, ports: [{name: http, port: 80}]}}`, name))
	if err != nil {
		return err
	}
	return e.setEndpoints(name, addrs...)
}

// addSites creates the Ingresses, each with a host, TLS and a Service. Half of them have common annotations.
func (s *site) addSites() {
	const writers = 8
	var running sync.WaitGroup
	for first := range writers {
		running.Go(func() {
			for i := first; i < scaleIngresses && !s.t.Failed(); i += writers {
				name := fmt.Sprint("site", i)
				var addrs []string
				for n := i; n < scaleEndpoints; n += scaleIngresses {
					addrs = append(addrs, fmt.Sprintf("10.200.%d.%d", n/250, n%250+1)) // they get no request
				}
				annotations := []string{"", " ;; proxy-body-size: 8m ;; proxy-read-timeout: 120"}[i%2]
				err := s.addService(name, addrs...)
				if err == nil {
					err = s.ApplyObject(s.object(name, "host: "+name+".example.test ;; tls: wildcard ;; service: "+name+annotations))
				}
				if err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	running.Wait()
}

// timeChange returns the time from the request that makes a change until a response for host has the text want.
func (s *site) timeChange(change func() error, host, want string) time.Duration {
	r := parseRequest("/")
	transport := s.transport(s.pods()[0].Host.Addr.String()+":8080", r)
	defer transport.CloseIdleConnections()
	began := time.Now()
	s.must(change())
	for pace := time.Tick(2 * time.Millisecond); time.Since(began) < harness.Timeout; <-pace {
		resp, err := s.open(s.t.Context(), transport, host, r)
		s.must(err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		s.must(err)
		if resp.StatusCode == http.StatusOK && strings.Contains(string(body), want) {
			return time.Since(began)
		}
	}
	s.t.Fatalf("no response for %s has had %q", host, want)
	return 0
}

// startScraping fetches the metrics periodically, until stop is called.
func (s *site) startScraping() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	pod := s.pods()[0]
	var running sync.WaitGroup
	running.Go(func() {
		for tick.Sleep(ctx, scrapeInterval) {
			if got := s.ask(pod, "10254", "/metrics"); !strings.HasPrefix(got, "200 ") {
				s.t.Errorf("/metrics has returned %.200s", got)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// changeBesideWebSockets adds Ingresses one by one. It opens a WebSocket before each, and an event stream before some.
func (s *site) changeBesideWebSockets() {
	const common = " ;; tls: wildcard ;; ssl-redirect: false ;; proxy-read-timeout: 3600"
	s.add("path: /0"+common, "path: /1 ;; auth-url: AUTH ;; affinity: cookie ;; limit-rps: 100"+common,
		"path: /2"+common, "path: /2 ;; canary: true ;; canary-weight: 50 ;; service: other")
	var sockets []io.ReadWriteCloser
	for i := range scaleChanges {
		request := fmt.Sprintf("%s /%d | Authorization: good", []string{"", "https"}[i%2], i%3)
		socket, isUpgraded := s.openResponse(request + webSocketHeaders).(io.ReadWriteCloser)
		if !isUpgraded {
			s.t.Fatalf("%q has opened no WebSocket", request)
		}
		sockets = append(sockets, socket)
		if i%5 == 0 {
			s.openResponse(request + " | h2 | X-Echo-Interval: 1s")
		}
		name := fmt.Sprint("added", i)
		host := name + ".example.test"
		s.timeChange(func() error { return s.ApplyObject(s.object(name, "host: "+host)) }, host, "pod: web")
	}
	for i, socket := range sockets {
		timeout := time.AfterFunc(harness.Timeout, func() { socket.Close() })
		fmt.Fprint(socket, "ping")
		got, err := io.ReadAll(io.LimitReader(socket, int64(len("ping"))))
		timeout.Stop()
		if string(got) != "ping" {
			s.t.Fatalf("WebSocket %d has returned %q, %v", i, got, err)
		}
	}
}

func TestMeasureIngressScale(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	e := startEnvironment(t)
	(&controller{environment: e, class: "nginx"}).newSite(t).addSites()
	web := e.Pods("app", "web")
	e.Must(e.addService("moving", web[0].Host.Addr.String()))
	c := e.install("nginx", 1, "{}")
	s := c.newSite(t)
	s.add("service: moving")
	pid := c.pods()[0].PID()
	t.Logf("after the start: %s of CPU time, %d MB", measured.CPUTime(pid), harness.ResidentMemory(t, pid)>>20)

	moves := 0
	moveEndpoint := func() time.Duration {
		moves++
		to := web[moves%len(web)]
		return s.timeChange(func() error { return e.setEndpoints("moving", to.Host.Addr.String()) }, s.host, "pod: "+to.Name)
	}
	var endpoint, ingress, duringReload measured.Durations
	for i := range scaleTrials {
		time.Sleep(time.Second)
		endpoint = append(endpoint, moveEndpoint())
		name := fmt.Sprint("new", i)
		host := name + ".example.test"
		ingress = append(ingress, s.timeChange(func() error { return e.ApplyObject(s.object(name, "host: "+host)) }, host, "pod: web"))
		time.Sleep(time.Second)
		s.must(e.Call(http.MethodDelete, ingressPath("app", name), nil, nil))
		time.Sleep(ingress[i] * time.Duration(i) / scaleTrials)
		duringReload = append(duringReload, moveEndpoint())
	}
	endpoint.CheckTailLatency(t, "an endpoint change", 100*time.Millisecond)
	duringReload.CheckTailLatency(t, "an endpoint change during a reload", 100*time.Millisecond)
	ingress.CheckTailLatency(t, "a new Ingress", time.Second)
	t.Logf("peak memory before the WebSockets: %d MB", harness.ProcessMemory(t, pid, "VmHWM")/1e6)

	stopScraping := s.startScraping()
	defer stopScraping()
	c.newSite(t).changeBesideWebSockets()
	peak := harness.ProcessMemory(t, pid, "VmHWM") / 1e6
	t.Logf("peak memory: %d MB; now: %d MB", peak, harness.ResidentMemory(t, pid)/1e6)
	if peak >= 300 {
		t.Errorf("the replica has used %d MB, want less than 300", peak)
	}
}
