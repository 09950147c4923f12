package upstream

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// servers returns n servers 10.0.x.y:80, named after their addresses, with nginx's default parameters.
func servers(n int) []Server {
	list := make([]Server, n)
	for i := range list {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 80)
		list[i] = Server{
			Name: addr.String(), Addrs: []Addr{{AddrPort: addr}},
			ServerParams: config.DefaultServerParams(),
		}
	}
	return list
}

func mustPool(t testing.TB, cfg Config, old *Pool) *Pool {
	t.Helper()
	if cfg.Key == "" {
		cfg.Key = "u"
	}
	p, err := NewPool(cfg, old)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// everyMethod lists all methods and their variants.
var everyMethod = map[string]config.BalancingMethod{
	"round_robin": {},
	"least_conn":  {Kind: config.LeastConn},
	"least_time":  {Kind: config.LeastTime, Time: config.LeastTimeHeader},
	"last_byte":   {Kind: config.LeastTime, Time: config.LeastTimeLastByte},
	"inflight":    {Kind: config.LeastTime, Time: config.LeastTimeLastByte, Inflight: true},
	"ip_hash":     {Kind: config.IPHash},
	"hash":        {Kind: config.Hash},
	"consistent":  {Kind: config.Hash, Consistent: true},
	"random":      {Kind: config.Random},
	"random_two":  {Kind: config.Random, Two: true},
	"random_time": {Kind: config.Random, Two: true, Time: config.LeastTimeLastByte},
}

func TestNewPoolRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	edit := func(f func(*Server)) []Server {
		list := servers(2)
		f(&list[1])
		return list
	}
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{}, `no servers in upstream "u"`},
		{Config{Servers: []Server{{Name: "x", ServerParams: config.DefaultServerParams()}}}, `no servers in upstream "u"`},
		{Config{Servers: edit(func(s *Server) { s.Weight = 0 })}, `server "10.0.0.1:80": invalid weight 0`},
		{
			Config{Servers: edit(func(s *Server) { s.MaxConns = -1 })},
			`server "10.0.0.1:80": max_conns, max_fails, fail_timeout and slow_start must not be negative`,
		},
		{Config{Method: everyMethod["hash"], Servers: edit(func(s *Server) { s.Backup = true })}, `balancing method does not support parameter "backup"`},
	} {
		c.cfg.Key = "u"
		_, err := NewPool(c.cfg, nil)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

func TestTriesAndSingle(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		edit   func([]Server) []Server
		tries  int
		single bool
	}{
		{func(s []Server) []Server { return s }, 3, false},
		{func(s []Server) []Server { return s[:1] }, 1, true},
		{func(s []Server) []Server { s[1].Down = true; return s }, 2, false},
		{func(s []Server) []Server { s[1].Backup = true; return s[:2] }, 2, false},
		{func(s []Server) []Server { s[0].Down = true; s[2].Backup = true; return s }, 2, false},
	} {
		p := mustPool(t, Config{Servers: c.edit(servers(3))}, nil)
		if p.DefaultTries() != c.tries || p.isSinglePeer != c.single {
			t.Errorf("tries %d single %v, want %d %v", p.DefaultTries(), p.isSinglePeer, c.tries, c.single)
		}
	}
}

func TestSingleHonoursDownAndMaxConns(t *testing.T) {
	t.Parallel()
	list := servers(1)
	list[0].MaxConns = 1
	p := mustPool(t, Config{Servers: list}, nil)
	var a, b PickArgs
	if _, err := p.Pick(&a); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Pick(&b); err != ErrNoLiveUpstreams {
		t.Errorf("beyond max_conns: %v", err)
	}
	list[0].Down = true
	if _, err := mustPool(t, Config{Servers: list}, nil).Pick(&b); err != ErrNoLiveUpstreams {
		t.Errorf("down: %v", err)
	}
}

// Picks are proportional to the weights, within each method's accuracy. This does not apply to least_time and random
// two.
func TestPicksFollowWeights(t *testing.T) {
	t.Parallel()
	const picks = 20000
	for name, slack := range map[string]float64{
		"round_robin": 0.0005, "least_conn": 0.0005,
		"ip_hash": 0.01, "hash": 0.01, "random": 0.01, "consistent": 0.08,
	} {
		list := servers(5)
		total := 0
		for i := range list {
			list[i].Weight = 1 + 2*i
			total += list[i].Weight
		}
		p := mustPool(t, Config{Method: everyMethod[name], Servers: list, Rand: rand.NewPCG(3, 4)}, nil)
		got := map[string]int{}
		for i := range picks {
			n := uint32(i) * 2654435761
			a := PickArgs{HashKey: fmt.Append(nil, n), ClientAddr: netip.AddrFrom4([4]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), 1})}
			peer, err := p.Pick(&a)
			if err != nil {
				t.Fatal(name, err)
			}
			got[peer.ServerName]++
			p.Release(&a, AttemptOutcome{HeaderTime: -1})
		}
		for _, s := range list {
			share := float64(got[s.Name]) / picks
			want := float64(s.Weight) / float64(total)
			if math.Abs(share-want) > slack {
				t.Errorf("%s: a server of weight %d got %.4f, want %.4f", name, s.Weight, share, want)
			}
		}
	}
}

// With consistent hashing, removing a server remaps only that server's keys.
func TestConsistentMovesFewKeys(t *testing.T) {
	t.Parallel()
	list := servers(10)
	before := mustPool(t, Config{Method: everyMethod["consistent"], Servers: list}, nil)
	gone := list[4].Name
	after := mustPool(t, Config{Method: everyMethod["consistent"], Servers: append(list[:4:4], list[5:]...)}, nil)
	for i := range 5000 {
		key := fmt.Append(nil, "key", i)
		x, _ := before.Pick(&PickArgs{HashKey: key})
		y, _ := after.Pick(&PickArgs{HashKey: key})
		if x.ServerName != gone && x.ServerName != y.ServerName {
			t.Fatalf("key %s moved from %s to %s", key, x.ServerName, y.ServerName)
		}
	}
}

// TestConcurrentUse runs picks, failures, reloads and status reads concurrently. No request may be counted as active at
// the end.
func TestConcurrentUse(t *testing.T) {
	t.Parallel()
	for name, m := range everyMethod {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Key: "u", Method: m, Servers: servers(4)}
			pools := []*Pool{mustPool(t, cfg, nil)}
			cfg.Servers = servers(5)[1:]
			pools = append(pools, mustPool(t, cfg, pools[0]))
			var all sync.WaitGroup
			for w := range 4 {
				all.Go(func() { churn(t, pools, w) })
			}
			all.Go(func() { pools[1].TakeOver(pools[0]) })
			for i := range 50 {
				pools[i%2].Status(int64(i))
			}
			all.Wait()
			for _, p := range pools {
				st := p.Status(0)
				if st.RemovedPeersInUse != 0 {
					t.Errorf("%d zombies", st.RemovedPeersInUse)
				}
				for _, peer := range st.Peers {
					if peer.ActiveRequests != 0 {
						t.Errorf("%s: %d requests still active", peer.Addr, peer.ActiveRequests)
					}
				}
			}
		})
	}
}

// churn is one worker of TestConcurrentUse.
func churn(t *testing.T, pools []*Pool, worker int) {
	rng := rand.New(rand.NewPCG(uint64(worker), 1))
	var a PickArgs
	for i := range 300 {
		a.Reset()
		p := pools[rng.IntN(2)]
		for range 3 {
			a.Now += rng.Int64N(int64(20 * time.Second))
			a.HashKey = append(a.HashKey[:0], byte(i), byte(worker), 1)
			peer, err := p.Pick(&a)
			if err == ErrNoLiveUpstreams {
				break
			} else if err != nil || peer == nil {
				t.Error(peer, err)
				return
			}
			p.RecordHeaderTime(&a, time.Millisecond, a.Now)
			p.Release(&a, AttemptOutcome{Now: a.Now, Failed: rng.IntN(4) == 0, Status: 200, HeaderTime: time.Millisecond})
		}
	}
}

// If the pool is swapped between two attempts, the request neither repeats a peer nor misses an available one.
func TestSwapBetweenAttempts(t *testing.T) {
	t.Parallel()
	list := servers(300)
	first := mustPool(t, Config{Servers: list}, nil)
	var a PickArgs
	seen := map[string]bool{}
	for range 290 {
		peer, err := first.Pick(&a)
		if err != nil {
			t.Fatal(err)
		}
		seen[peer.AddrText] = true
		first.Release(&a, AttemptOutcome{RetriedButPeerOK: true})
	}
	second := mustPool(t, Config{Servers: list[100:]}, first)
	left := 0
	for {
		peer, err := second.Pick(&a)
		if err != nil {
			break
		}
		if seen[peer.AddrText] {
			t.Fatalf("%s picked again", peer.AddrText)
		}
		left++
		second.Release(&a, AttemptOutcome{RetriedButPeerOK: true})
	}
	if left != 10 {
		t.Errorf("%d peers were left, want 10", left)
	}
}

func TestReleaseWithoutPick(t *testing.T) {
	t.Parallel()
	p := mustPool(t, Config{Servers: servers(2)}, nil)
	var a PickArgs
	if p.Release(&a, AttemptOutcome{Failed: true}) {
		t.Error("a release without a pick disabled something")
	}
	peer, _ := p.Pick(&a)
	if a.Peer() != peer {
		t.Error("the picked peer is forgotten")
	}
	p.Release(&a, AttemptOutcome{})
	p.Release(&a, AttemptOutcome{})
	if got := p.Status(0).Peers[0].ActiveRequests; got != 0 {
		t.Errorf("active %d after two releases", got)
	}
}

func TestConnsSurviveReload(t *testing.T) {
	t.Parallel()
	old := mustPool(t, Config{Servers: servers(2)}, nil)
	kept := old.Peers()[0].InitIdleConns("idle")
	if again := old.Peers()[0].InitIdleConns("late"); again != kept || kept != "idle" {
		t.Errorf("kept %v, then %v", kept, again)
	}
	p := mustPool(t, Config{Servers: servers(1)}, old)
	retired := p.TakeOver(old)
	if got := p.Peers()[0].IdleConns(); got != "idle" {
		t.Errorf("after the reload: %v", got)
	}
	if len(retired) != 1 || !retired[0].Retired() || p.Peers()[0].Retired() {
		t.Errorf("retired %v", retired)
	}
	if all := p.Retire(); len(all) != 1 || !all[0].Retired() {
		t.Errorf("retire: %v", all)
	}
}

func TestCounters(t *testing.T) {
	t.Parallel()
	p := mustPool(t, Config{Servers: servers(2)}, nil)
	for i, status := range []int{200, 204, 301, 404, 500, 0, 999} {
		a := PickArgs{Now: int64(i + 1)}
		if _, err := p.Pick(&a); err != nil {
			t.Fatal(err)
		}
		p.Release(&a, AttemptOutcome{Status: status, BytesSent: 10, BytesReceived: 100, Failed: status == 0})
	}
	sum := PeerStatus{Responses: map[int]uint64{}}
	for _, v := range p.Status(0).Peers {
		for i := range v.Responses {
			sum.Responses[i] += v.Responses[i]
		}
		sum.Requests += v.Requests
		sum.BytesSent += v.BytesSent
		sum.BytesReceived += v.BytesReceived
		sum.Fails += v.Fails
		sum.LastPickedAt = max(sum.LastPickedAt, v.LastPickedAt)
	}
	want := PeerStatus{
		Responses:     map[int]uint64{0: 1, 200: 1, 204: 1, 301: 1, 404: 1, 500: 1, 999: 1},
		Requests:      7,
		BytesSent:     70,
		BytesReceived: 700,
		Fails:         1,
		LastPickedAt:  7,
	}
	if !reflect.DeepEqual(sum, want) {
		t.Errorf("got %+v\nwant %+v", sum, want)
	}
	p.ResetStatistics()
	if v := p.Status(0).Peers[0]; v.Requests != 0 || v.BytesSent != 0 {
		t.Errorf("after the reset: %+v", v)
	}
}

// Both session times are reported, whichever one least_time uses.
func TestSessionTimes(t *testing.T) {
	t.Parallel()
	for _, by := range []config.LeastTimeMetric{config.LeastTimeNone, config.LeastTimeHeader, config.LeastTimeConnect} {
		m := config.BalancingMethod{Kind: config.LeastTime, Time: by}
		if by == config.LeastTimeNone {
			m = config.BalancingMethod{}
		}
		p := mustPool(t, Config{Method: m, Servers: servers(1)}, nil)
		for _, took := range []time.Duration{20 * time.Millisecond, 40 * time.Millisecond} {
			a := PickArgs{}
			if _, err := p.Pick(&a); err != nil {
				t.Fatal(err)
			}
			p.Release(&a, AttemptOutcome{ConnectTime: took, FirstByteTime: 2 * took, ResponseTime: 3 * took})
		}
		if v := p.Status(0).Peers[0]; v.ConnectTime != 21*time.Millisecond || v.FirstByteTime != 42*time.Millisecond || v.ResponseTime != 63*time.Millisecond {
			t.Errorf("least_time %v: %+v", by, v)
		}
	}
}

func TestDowntime(t *testing.T) {
	t.Parallel()
	sec := int64(time.Second)
	p := mustPool(t, Config{Servers: servers(2)}, nil)
	a := PickArgs{Now: 5 * sec}
	_, _ = p.Pick(&a)
	if !p.Release(&a, AttemptOutcome{Now: 6 * sec, Failed: true}) {
		t.Fatal("not disabled")
	}
	v := p.Status(10 * sec).Peers[0]
	if v.State != StateUnavail || v.DownSince != 6*sec || v.Downtime != 4*time.Second || v.TimesDisabled != 1 {
		t.Errorf("while out: %+v", v)
	}
	if v.DisabledFor != 4*time.Second {
		t.Errorf("out for %v", v.DisabledFor)
	}
	v = p.Status(80 * sec).Peers[0]
	if v.State != StateUp || v.DisabledFor != 0 {
		t.Errorf("after fail_timeout, without any request: %+v", v)
	}
	for range 3 { // the lowered weight puts the peer last
		a = PickArgs{Now: 20 * sec}
		_, _ = p.Pick(&a)
		p.Release(&a, AttemptOutcome{Now: 21 * sec, Status: 200})
	}
	v = p.Status(30 * sec).Peers[0]
	if v.State != StateUp || v.DownSince != 0 || v.Downtime != 15*time.Second {
		t.Errorf("after: %+v", v)
	}
}

func TestEmptyPool(t *testing.T) {
	t.Parallel()
	for name, m := range everyMethod {
		p := mustPool(t, Config{Method: m, AllowNoServers: true}, nil)
		a := PickArgs{HashKey: []byte("k"), PlainStickyID: []byte("h")}
		if _, err := p.Pick(&a); !errors.Is(err, ErrNoLiveUpstreams) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
