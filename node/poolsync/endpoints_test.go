package poolsync

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

func serviceQuery(name string) state.DNSQuery {
	return state.DNSQuery{Upstream: "app", Question: config.Question{Host: name, Discovery: config.ServiceSelector{Provider: "consul"}}}
}

func newTestEndpointStore(t *testing.T) *endpointStore {
	log := errorlog.NewFuncLogger(errorlog.Info, func(errorlog.Level, uint64, string) {})
	return &endpointStore{documents: storetest.New(t), log: log, byKey: map[string]*storedEndpoints{}}
}

func putEndpoints(t *testing.T, s *endpointStore, q state.DNSQuery, records []config.Record) bool {
	return len(s.put(t.Context(), []endpointsUpdate{s.newUpdate(q, records)})) == 0
}

// The largest service fits in one Raft command, even with addresses and ports that compress badly.
func TestLargestServiceFits(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	records := make([]config.Record, 10_000)
	for i := range records {
		addr := netip.MustParseAddr(fmt.Sprintf("2001:db8:0:%x:%x:%x:%x:%x", i/50, rng.IntN(1<<16), rng.IntN(1<<16), rng.IntN(1<<16), rng.IntN(1<<16)))
		records[i] = config.Record{
			Addrs:       []netip.Addr{addr},
			Port:        uint16(20000 + rng.IntN(12000)),
			Weight:      1,
			Locality:    fmt.Sprint("eu-west-", rng.IntN(3)),
			Terminating: i%50 == 0,
		}
	}
	s := newTestEndpointStore(t)
	q := serviceQuery("web")
	putEndpoints(t, s, q, records)
	if got, _ := s.get(q); !sameRecords(got, records) {
		t.Errorf("%d endpoints are stored: %s", len(got), s.problem(q))
	}
}

func TestOtherAddrSurvivesVotesAndStorage(t *testing.T) {
	t.Parallel()
	q := serviceQuery("web")
	records := []config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Port: 80, OtherAddr: netip.MustParseAddr("fd00::1")}}
	got, err := decodeEndpoints(encodeEndpoints(newServerSet(records).records(q.Question)))
	if err != nil || got[0].OtherAddr != records[0].OtherAddr {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestNewerEndpointsAreLeftUntouched(t *testing.T) {
	t.Parallel()
	var newer bytes.Buffer
	z := gzip.NewWriter(&newer)
	fmt.Fprint(z, `{"version":2,"records":"another format"}`)
	z.Close()
	s := newTestEndpointStore(t)
	q := serviceQuery("web")
	if _, err := s.documents.Write(t.Context(), store.Write{Key: "discovery/app web discovery=consul", Data: newer.Bytes()}); err != nil {
		t.Fatal(err)
	}
	if _, known := s.get(q); known || putEndpoints(t, s, q, nil) || !strings.Contains(s.problem(q), "a newer version of weir") {
		t.Errorf("known: %v, problem: %q", known, s.problem(q))
	}
	if data, _, _ := s.documents.Get(endpointsKey(q)); !bytes.Equal(data, newer.Bytes()) {
		t.Error("the document was overwritten")
	}
}

// A node that joins late gets the endpoints from the cluster. Without a quorum it follows its own registry.
func TestEndpointsOnLateAndIsolatedNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		nodes := map[int]*testNode{}
		var shared, own registry.Server
		start := func(i int, r *registry.Server) {
			url := simnode.ServeHTTP(t, s.Network.AddMachine(), r)
			nodes[i] = s.startNode(t, i, s.Conf(i, 2, "upstream app { zone app; server web discovery=consul; }")+"discovery consul { address "+url+"; }")
		}
		has := func(i int, addr string) func() bool {
			return func() bool {
				peers := nodes[i].Balancer.Peers()
				return len(peers) == 1 && peers[0].Addr == addr
			}
		}
		shared.SetEndpoints(registry.Endpoint{Addr: netip.MustParseAddrPort("127.0.0.1:1")})
		own.SetCustomResponseHandler(http.NotFound)
		start(1, &shared)
		start(2, &shared)
		simnode.Eventually(t, "the first two nodes have the server", has(2, "127.0.0.1:1"))
		start(3, &own)
		simnode.Eventually(t, "the late node has the server", has(3, "127.0.0.1:1"))

		c := nodes[3].pools.coordinator
		c.mu.Lock()
		c.leaderlessTimeout = 1
		c.mu.Unlock()
		nodes[1].Stop()
		nodes[2].Stop()
		own.SetEndpoints(registry.Endpoint{Addr: netip.MustParseAddrPort("127.0.0.1:2")})
		own.SetCustomResponseHandler(nil)
		simnode.Eventually(t, "the isolated node follows its registry", has(3, "127.0.0.1:2"))
	})
}

func FuzzDecodeEndpoints(f *testing.F) {
	f.Add(encodeEndpoints([]config.Record{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Port: 80, Locality: "a"}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if records, err := decodeEndpoints(data); err == nil {
			if again, err := decodeEndpoints(encodeEndpoints(records)); err != nil || !sameRecords(again, records) {
				t.Errorf("%v became %v, %v", records, again, err)
			}
		}
	})
}

func numberedRecords(n int) (list []config.Record) {
	for i := range n {
		list = append(list, config.Record{Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})}, Port: 80})
	}
	return list
}

// newServiceWithEndpoints returns a standalone Service that has found one endpoint for each of n services, and its Raft log.
func newServiceWithEndpoints(t *testing.T, n int) (*Service, *storetest.Log) {
	pools := New(Options{Resolver: discovery.New()})
	raft := storetest.NewLog(t)
	pools.endpoints = newTestEndpointStore(t)
	pools.endpoints.documents = raft.NewNode(nil)
	pools.watches = map[state.DNSQuery]*queryWatch{}
	for i := range n {
		watch := &queryWatch{role: roleProposeResult, localResult: discovery.WatchUpdate{Records: numberedRecords(1)}}
		q := serviceQuery(fmt.Sprint("web", i))
		watch.query.Question = q.Question
		pools.watches[q] = watch
	}
	return pools, raft
}

func addCoordinator(pools *Service, raft *storetest.Log) *coordinator {
	pools.coordinator = &coordinator{
		selfID:         "a",
		aliveNodeIDs:   func() []string { return []string{"a", "b"} },
		currentNodeIDs: func() []string { return []string{"a", "b"} },
		hasLeader:      func() bool { return true },
		committedState: raft.State,
		endpoints:      pools.endpoints,
		log:            pools.endpoints.log,
		requestLookupResult: func(context.Context, string, []byte) ([]byte, error) {
			return json.Marshal(lookupResult{Known: true, Endpoints: encodeEndpoints(numberedRecords(1))})
		},
	}
	return pools.coordinator
}

func TestManyServicesShareRaftWrites(t *testing.T) {
	t.Parallel()
	const services = 1000
	for _, clustered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			pools, raft := newServiceWithEndpoints(t, services)
			if clustered {
				addCoordinator(pools, raft).proposeAnswers(t.Context(), pools.uncommittedAnswers())
			} else {
				go pools.saveEndpoints(t.Context())
				synctest.Wait()
			}
			if stored := len(pools.endpoints.documents.List(endpointsKeyPrefix)); stored != services || raft.State().Index() > 2 {
				t.Errorf("clustered %v: %d services stored with %d writes", clustered, stored, raft.State().Index())
			}
			keys := map[string]bool{}
			for q := range pools.watches {
				keys[endpointsKey(q)] = true
			}
			pools.endpoints.deleteDocuments(t.Context(), keys)
			if raft.State().HasDocuments() || raft.State().Index() > 4 {
				t.Errorf("clustered %v: documents left: %v, %d writes", clustered, raft.State().HasDocuments(), raft.State().Index())
			}
		})
	}
}

func TestHungVoterDelaysManyServicesOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pools, raft := newServiceWithEndpoints(t, 100)
		c := addCoordinator(pools, raft)
		c.requestLookupResult = func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		start := time.Now()
		c.proposeAnswers(t.Context(), pools.uncommittedAnswers())
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("other changes had to wait for %v", took)
		}
	})
}

func TestConflictFailsOnlyOneUpdateOfABatch(t *testing.T) {
	t.Parallel()
	s := newTestEndpointStore(t)
	a := serviceQuery("a")
	b := serviceQuery("b")
	updates := []endpointsUpdate{s.newUpdate(a, numberedRecords(1)), s.newUpdate(b, numberedRecords(1))}
	putEndpoints(t, s, a, numberedRecords(2))
	failed := s.put(t.Context(), updates)
	ofA, _ := s.get(a)
	ofB, _ := s.get(b)
	if len(failed) != 1 || failed[0] != a || len(ofA) != 2 || len(ofB) != 1 {
		t.Errorf("failed: %v, a: %v, b: %v", failed, ofA, ofB)
	}
}
