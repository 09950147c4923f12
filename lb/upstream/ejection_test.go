package upstream

import (
	"fmt"
	"testing"
	"time"
)

// poolWithEjections returns a pool in which the first n servers are ejected.
func poolWithEjections(t *testing.T, cfg Config, n int) *Pool {
	t.Helper()
	cfg.Ejection.MaxEjectedPercent = 50
	p := mustPool(t, cfg, nil)
	for _, s := range cfg.Servers[:n] {
		p.shared.ejections = append(p.shared.ejections, Ejection{Addr: s.Name})
	}
	return p.cloneWithAdminAndHealth(nil)
}

func TestEjectedPeerIsTheLastResort(t *testing.T) {
	t.Parallel()
	for name, method := range everyMethod {
		for _, variant := range []string{"plain", "backup", "queue", "backup and queue"} {
			cfg := Config{Key: "u", Method: method, Servers: servers(5)}
			cfg.Servers[4].Backup = variant == "backup" || variant == "backup and queue"
			if _, err := NewPool(cfg, nil); err != nil && cfg.Servers[4].Backup {
				continue // the method does not support backup servers
			}
			if variant == "queue" || variant == "backup and queue" {
				cfg.Queue = QueueConfig{MaxLength: 1, Timeout: time.Second}
			}
			p := poolWithEjections(t, cfg, 2)
			working := cfg.Servers[1].Name
			for second := range 40 { // several periods of fail_timeout
				a := PickArgs{Now: int64(second) * int64(time.Second), HashKey: fmt.Append(nil, second)}
				tried := map[string]bool{}
				for !tried[working] {
					peer, err := p.Pick(&a)
					if err != nil || tried[peer.ServerName] || len(tried) == p.DefaultTries() {
						t.Fatalf("%s, %s: at second %d, after %v: picked %v, %v", name, variant, second, tried, peer, err)
					}
					if second == 0 && peer.Ejection() != nil && len(tried) < 3 {
						t.Errorf("%s, %s: an ejected peer was picked after only %v", name, variant, tried)
					}
					tried[peer.ServerName] = true
					p.Release(&a, AttemptOutcome{Now: a.Now, Failed: peer.ServerName != working, HeaderTime: -1})
				}
			}
		}
	}
}

func TestQueueIsPreferredToEjectedPeer(t *testing.T) {
	t.Parallel()
	for _, queueLength := range []int{0, 1} {
		cfg := Config{Servers: servers(2), Queue: QueueConfig{MaxLength: queueLength, Timeout: time.Second}}
		cfg.Servers[1].MaxConns = 1
		p := poolWithEjections(t, cfg, 1)
		if peer, err := p.Pick(&PickArgs{}); err != nil || peer.Ejection() != nil {
			t.Fatal(peer, err)
		}
		peer, candidates, _ := p.PickExplained(&PickArgs{})
		if picked := peer != nil; picked != (queueLength == 0) || picked != (candidates[0].Reason == ReasonLastResort) {
			t.Errorf("with a queue of %d and a busy server: %v", queueLength, candidates)
		}
	}
}
