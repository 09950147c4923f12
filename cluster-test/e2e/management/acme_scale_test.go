package management

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/store"
)

func storedName(i int) string { return fmt.Sprintf("customer%d.test", i) }

// writeOnDemandBackup writes a backup with on-demand certificates of the CA at uri, which have chains of Let's Encrypt's size.
func writeOnDemandBackup(t *testing.T, count int, uri string) string {
	intermediate, err := selfsigned.Generate(selfsigned.RSA, "intermediate.test")
	if err != nil {
		t.Fatal(err)
	}
	b := &backup.Backup{Created: time.Now(), Documents: &store.Archive{}}
	add := func(key string, isConfidential bool, fields map[string]any) {
		fields["version"] = 1
		data, _ := json.Marshal(fields) // it has only strings, numbers and times
		b.Documents.Documents = append(b.Documents.Documents, store.ArchivedDocument{Key: key, Data: data, Confidential: isConfidential})
	}
	for i := range count {
		pair, err := selfsigned.Generate(selfsigned.ECDSA, storedName(i))
		if err != nil {
			t.Fatal(err)
		}
		id := "on-demand:" + storedName(i)
		chain := slices.Concat(pair.Certificate, intermediate.Certificate, intermediate.Certificate)
		add("cert/pair/"+id, true, map[string]any{"chain": string(chain), "key": string(pair.Key)})
		add("cert/status/"+id, false, map[string]any{"issuer": "web"})
		add("acme/schedule/"+id, false, map[string]any{"issuer": uri, "renew_at": time.Now().AddDate(0, 2, 0)})
	}
	data, err := b.Encode()
	file := filepath.Join(t.TempDir(), "backup")
	if err == nil {
		err = os.WriteFile(file, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// sizedCluster is a cluster that stores a number of on-demand certificates, and what its operations have cost.
type sizedCluster struct {
	*acmeCluster
	stored                        int
	handshakeCPU, addCPU, addTime measured.Durations
}

func startSizedCluster(t *testing.T, stored int) *sizedCluster {
	c := &sizedCluster{acmeCluster: newACMECluster(t, nil), stored: stored}
	c.configure(onDemandServer("rate=1000/m url=" + startApprovalEndpoint(t).URL))
	c.Start()
	c.Leader().CLI("restore", writeOnDemandBackup(t, stored, c.endpoint.URL+directoryPath+"?"+c.endpoint.id), "--force")
	for _, n := range c.Nodes {
		n.AwaitOutput(fmt.Sprintf("on-demand certificates: %d;", stored), "cert", "list")
	}
	return c
}

// cpuTime returns the time that the nodes' threads have run.
func (c *sizedCluster) cpuTime(nodes ...*harness.Node) (total time.Duration) {
	for _, n := range nodes {
		total += measured.CPUTime(n.CurrentPID())
	}
	return total
}

func (c *sizedCluster) handshakeStored(n *harness.Node, i int) {
	conn, err := tls.Dial("tcp", c.tlsAddr[n], &tls.Config{ServerName: storedName(i % c.stored), InsecureSkipVerify: true}) //nolint:gosec // self-signed
	if err != nil {
		c.T.Fatal(err)
	}
	conn.Close()
}

// measureHandshakes records the CPU time per handshake, for names from the whole store.
func (c *sizedCluster) measureHandshakes() {
	const handshakes, stride = 1000, 10
	n := c.Nodes[0]
	before := c.cpuTime(n)
	for i := range handshakes {
		c.handshakeStored(n, i*stride)
	}
	c.handshakeCPU = append(c.handshakeCPU, (c.cpuTime(n)-before)/handshakes)
}

// measureAddition records the duration of a first handshake, and the CPU time of all nodes until they have saved the certificate.
func (c *sizedCluster) measureAddition(name string) {
	const window = 3 * time.Second
	before := c.cpuTime(c.Nodes...)
	start := time.Now()
	c.mustHandshake(c.Nodes[0], name)
	c.addTime = append(c.addTime, time.Since(start))
	<-time.After(window - time.Since(start))
	c.addCPU = append(c.addCPU, c.cpuTime(c.Nodes...)-before)
}

func median(list measured.Durations) time.Duration {
	return slices.Sorted(slices.Values(list))[len(list)/2]
}

// TestMeasureOnDemandScale compares clusters with 1, 100 and 10,000 stored certificates in alternating rounds.
func TestMeasureOnDemandScale(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const rounds, tolerance = 9, 1.15
	one := startSizedCluster(t, 1)
	small := startSizedCluster(t, 100)
	large := startSizedCluster(t, 10_000)
	for _, stop := range []func(*harness.Node){(*harness.Node).Kill, (*harness.Node).Quit} {
		n := large.Nodes[0]
		stop(n)
		start := time.Now()
		n.Start()
		large.handshakeStored(n, large.stored-1)
		took := time.Since(start)
		t.Logf("start until the first handshake: %v", took)
		if took > 5*time.Second {
			t.Error("the start takes more than 5 s")
		}
		large.AwaitFormed()
	}
	for range rounds {
		one.measureHandshakes()
		large.measureHandshakes()
	}
	for i := range rounds {
		small.measureAddition(fmt.Sprintf("shop%d.test", i))
		large.measureAddition(fmt.Sprintf("shop%d.test", i))
	}
	compare := func(what string, few, many measured.Durations) {
		t.Logf("%s: %v with few certificates, %v with 10,000; all: %d and %d", what, median(few), median(many), few, many)
		if float64(median(many)) > tolerance*float64(median(few)) {
			t.Errorf("%s depends on the number of certificates", what)
		}
	}
	compare("the CPU time of a handshake", one.handshakeCPU, large.handshakeCPU)
	compare("the CPU time of an addition", small.addCPU, large.addCPU)
	compare("the duration of an addition", small.addTime, large.addTime)
	t.Logf("resident memory of a node: %.0f MB with 100 certificates, %.0f MB with 10,000", small.Nodes[0].ResidentMB(), large.Nodes[0].ResidentMB())
}
