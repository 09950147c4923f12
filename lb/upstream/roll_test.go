package upstream

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
)

// rollFixture is an upstream on two nodes, with clients that poll.
type rollFixture struct {
	t       *testing.T
	nodes   [2]*Upstream
	roll    Roll
	servers []int // by client, the position of its server
	moves   []int
}

func newRollFixture(t *testing.T, cfg Config, parallel, clientsPerWeight int) *rollFixture {
	f := &rollFixture{t: t, nodes: [2]*Upstream{upstreamOf(t, cfg), upstreamOf(t, cfg)}, roll: Roll{Parallel: parallel}}
	for i, peer := range f.nodes[0].Pool().Peers() {
		f.roll.Servers = append(f.roll.Servers, RollServer{Addrs: []string{peer.AddrText}})
		f.servers = append(f.servers, slices.Repeat([]int{i}, clientsPerWeight*int(peer.weight))...)
	}
	f.moves = make([]int, len(f.servers))
	return f
}

func (f *rollFixture) set(stage RollStage, positions ...int) {
	f.roll.Servers = slices.Clone(f.roll.Servers)
	for _, position := range positions {
		f.roll.Servers[position].Stage = stage
	}
	for _, u := range f.nodes {
		states := map[ServerID]AdminState{}
		for i, peer := range u.Pool().Peers() {
			if f.roll.Servers[i].Stage == RollInProgress {
				states[peer.AdminStateKey] = AdminDown
			}
		}
		if err := u.setEdits(ServerEdits{AdminStates: states}); err != nil {
			f.t.Fatal(err)
		}
		u.SetRoll(new(f.roll))
	}
}

func (f *rollFixture) argsOf(client int) *PickArgs {
	a := &PickArgs{StickyServerID: f.nodes[0].Pool().Peers()[f.servers[client]].ID}
	a.AddToClientHash([]byte(strconv.Itoa(client)))
	return a
}

// pick returns the position of the server for a request, which stays in flight.
func (f *rollFixture) pick(p *Pool, a *PickArgs) int {
	peer, err := p.Pick(a)
	if err != nil {
		f.t.Fatal(err)
	}
	return slices.IndexFunc(p.Peers(), peer.Same)
}

// poll sends each client's request through both nodes.
func (f *rollFixture) poll() {
	for client, before := range f.servers {
		first := f.pick(f.nodes[0].Pool(), f.argsOf(client))
		second := f.pick(f.nodes[1].Pool(), f.argsOf(client))
		if first != second {
			f.t.Fatalf("one node sends client %d to server %d, and the other to %d", client, first, second)
		}
		if first != before {
			f.servers[client] = first
			f.moves[client]++
		}
	}
}

func TestRollMovesClientsOnceAndEvenly(t *testing.T) {
	t.Parallel()
	const clientsPerWeight = 200
	for _, c := range []struct {
		weights  []int
		parallel int
		want     []int
	}{
		{weights: []int{1, 1, 1, 1, 1}, parallel: 1, want: []int{250, 250, 250, 250, 0}},
		{weights: []int{1, 1, 4, 1, 2}, parallel: 1, want: []int{500, 500, 640, 160, 0}},
		{weights: []int{1, 1, 1, 1, 1, 1}, parallel: 2, want: []int{300, 300, 300, 300, 0, 0}},
	} {
		t.Run(fmt.Sprint(c.weights, c.parallel), func(t *testing.T) {
			cfg := Config{Servers: servers(len(c.weights))}
			for i, weight := range c.weights {
				cfg.Servers[i].Weight = weight
			}
			f := newRollFixture(t, cfg, c.parallel, clientsPerWeight)
			first := slices.Clone(f.servers)
			for batch := range slices.Chunk([]int{0, 1, 2, 3, 4, 5}[:len(c.weights)], c.parallel) {
				f.set(RollInProgress, batch...)
				f.poll()
				f.set(RollDone, batch...)
			}
			got := make([]int, len(c.weights))
			for client, server := range f.servers {
				got[server]++
				want := 1
				if first[client] < c.parallel { // no server was done when it had to move
					want = 2
				}
				if f.moves[client] != want {
					t.Fatalf("a client of server %d has moved %d times", first[client], f.moves[client])
				}
			}
			for i, want := range c.want {
				if got[i] < want*8/10 || got[i] > want*12/10 {
					t.Fatalf("the servers have %v clients, want about %v", got, c.want)
				}
			}
		})
	}
}

func TestRollRespectsLimitsOfServers(t *testing.T) {
	t.Parallel()
	begin := func(cfg Config) (*rollFixture, *Pool) {
		f := newRollFixture(t, cfg, 1, 1)
		f.set(RollDone, 0, 1)
		f.set(RollInProgress, 2)
		return f, f.nodes[0].Pool()
	}
	expect := func(what string, want string, pick func() int) {
		t.Helper()
		got := ""
		for range want {
			got += strconv.Itoa(pick())
		}
		if got != want {
			t.Errorf("%s: picked %s, want %s", what, got, want)
		}
	}
	cfg := Config{Servers: servers(5)}
	f, p := begin(cfg)
	expect("new clients", "0134", func() int { return f.pick(p, &PickArgs{}) })
	expect("a dry run", "111", func() int { return f.pick(p.CloneForDryRun(), f.argsOf(2)) })
	expect("a server that is gone", "111", func() int { return f.pick(p, &PickArgs{StickyServerID: 1}) })
	a := f.argsOf(2)
	expect("retries", "1043", func() int {
		defer p.Release(a, AttemptOutcome{RetriedButPeerOK: true})
		return f.pick(p, a)
	})
	f.nodes[0].SetHealth(HealthUpdate{Peer: p.Peers()[1].PeerID(), Health: HealthUnhealthy})
	expect("an unhealthy server", "000", func() int { return f.pick(f.nodes[0].Pool(), f.argsOf(2)) })
	f.nodes[1].SetRoll(nil)
	expect("after the roll", "0134", func() int { return f.pick(f.nodes[1].Pool(), f.argsOf(2)) })

	for i := range cfg.Servers {
		cfg.Servers[i].MaxConns = 2
	}
	f, p = begin(cfg)
	expect("max_conns", "11004433", func() int { return f.pick(p, f.argsOf(2)) })

	f, p = begin(localityConfig("round_robin", 1, 5))
	expect("locality", "000", func() int { return f.pick(p, f.argsOf(2)) })
}
