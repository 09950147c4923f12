package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/weir-lb/weir/examples/selfsigned"
)

const (
	// sitesSettleDelay is how long after a start or a reload the memory is read.
	sitesSettleDelay = 30 * time.Second
	// sitesIdleTime is how long the CPU time without traffic is measured.
	sitesIdleTime = 30 * time.Second
	activeSites   = 500
	siteReloads   = 3
)

// writeSites writes the virtual servers of a hosting platform. Only the first one changes with the revision.
func writeSites(b *strings.Builder, s setup) {
	b.WriteString("    server_names_hash_max_size 65536;\n    server_names_hash_bucket_size 128;\n")
	for site := range s.sites {
		fmt.Fprintf(b, "    upstream site%d {\n        server 127.0.0.1:%d;\n        server 127.0.0.1:%d;\n        keepalive 4;\n    }\n",
			site, s.backends[0], s.backends[1])
		fmt.Fprintf(b, "    server {\n        listen 127.0.0.1:%d;\n        server_name site%d.example.org;\n", s.port, site)
		if s.siteTLS {
			fmt.Fprintf(b, "        listen 127.0.0.1:%d ssl;\n        ssl_certificate %s/site%d.crt;\n        ssl_certificate_key %[2]s/site%[3]d.key;\n",
				s.tlsPort, s.ssl, site)
		}
		if site == 0 {
			fmt.Fprintf(b, "        add_header X-Edition %d;\n", s.revision)
		}
		if site == 0 && s.metrics {
			b.WriteString("        location = /metrics { metrics; }\n")
		}
		fmt.Fprintf(b, "        location / { proxy_pass http://site%d; }\n        location /api/ { proxy_pass http://site%[1]d/; }\n    }\n", site)
	}
}

// writeSiteCertificates writes an ECDSA certificate for each site.
func writeSiteCertificates(dir string, sites int) error {
	for site := range sites {
		name := fmt.Sprint("site", site)
		pair, err := selfsigned.Generate(selfsigned.ECDSA, name+".example.org")
		if err == nil {
			err = pair.Write(dir, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// measureSites measures the start, the memory, the idle CPU time, the metrics and the reloads of a configuration with many sites.
func (b *bench) measureSites(ctx context.Context, p proxy, c benchCase) ([]figure, error) {
	if c.siteTLS {
		if err := writeSiteCertificates(b.base.ssl, c.sites); err != nil {
			return nil, err
		}
	}
	began := time.Now()
	in, err := p.start(ctx, b.base, c, b.proxyCPUs+","+b.loadCPUs)
	if err != nil {
		return nil, err
	}
	defer in.stop()
	r := &sitesRun{instance: in, benchCase: c}
	r.add("Start, until it serves", time.Since(began).Seconds(), "s")
	return r.run(ctx, r.measureIdle, r.measureMetrics, r.measureReloads)
}

// sitesRun collects the figures of one proxy.
type sitesRun struct {
	figureList
	instance  *instance
	benchCase benchCase
}

func (r *sitesRun) addSettledMemory(ctx context.Context, name string) error {
	if err := pause(ctx, sitesSettleDelay); err != nil {
		return err
	}
	kb, err := residentKB(r.instance.PID())
	r.add(name, float64(kb)/1024, "MB")
	return err
}

func (r *sitesRun) measureIdle(ctx context.Context) error {
	if err := r.addSettledMemory(ctx, "Memory"); err != nil {
		return err
	}
	cpu, err := cpuDuring([]int{r.instance.PID()}, func() error { return pause(ctx, sitesIdleTime) })
	r.add("CPU without traffic, of one core", 100*cpu.Seconds()/sitesIdleTime.Seconds(), "%")
	return err
}

// measureMetrics sends requests to both locations of the active sites, and scrapes the metrics if the proxy has them.
func (r *sitesRun) measureMetrics(ctx context.Context) error {
	for site := range activeSites {
		for _, path := range []string{"/1k", "/api/1k"} {
			if err := probe(r.instance.addr, benchCase{host: fmt.Sprintf("site%d.example.org", site), path: path}); err != nil {
				return err
			}
		}
	}
	if !r.instance.setup.metrics {
		return nil
	}
	var text []byte
	cpu, err := cpuDuring([]int{r.instance.PID()}, func() (err error) {
		text, err = httpGet(ctx, "http://"+r.instance.addr+"/metrics", r.benchCase.host)
		return err
	})
	r.add("Size of `/metrics`, with 500 active sites", float64(len(text))/(1<<20), "MB")
	r.add("CPU time of that scrape", cpu.Seconds(), "s")
	return err
}

func (r *sitesRun) measureReloads(ctx context.Context) error {
	in := r.instance
	var seconds []float64
	for range siteReloads {
		in.setup.revision++
		if err := os.WriteFile(in.conf, []byte(in.proxy.conf(in.setup)), 0o644); err != nil {
			return err
		}
		begin := time.Now()
		in.Signal(in.proxy.reload)
		if err := in.awaitRevision(ctx, r.benchCase, begin); err != nil {
			return err
		}
		seconds = append(seconds, time.Since(begin).Seconds())
		if err := pause(ctx, 2*time.Second); err != nil {
			return err
		}
	}
	r.add("A reload that changes one server", quantile(seconds, 0.5), "s")
	return r.addSettledMemory(ctx, "Memory 30 s after three reloads")
}

// httpGet returns the body of a successful response. An empty host means that of the URL.
func httpGet(ctx context.Context, url, host string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Host = host
	req.Header.Set("Accept-Encoding", "identity")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return io.ReadAll(resp.Body)
}
