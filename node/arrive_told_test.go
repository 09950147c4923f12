package node

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/link"
)

// learningApp is an upstream whose sessions nodes share.
const learningApp = "upstream app { zone app 64k; server 127.0.0.1:1; sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k sync; }"

// oneSession is a list of the session with an id.
func oneSession(id string) []upstream.LearnedSession {
	return []upstream.LearnedSession{{Key: upstream.SessionKeyOf([]byte(id)), Server: 1, Seen: time.Now().UnixNano()}}
}

// knows reports whether a node has a session.
func (l *living) knows(id string) bool {
	_, known := l.cluster.feed.balancer.FindSession("sessions", upstream.SessionKeyOf([]byte(id)))
	return known
}

// informant is node 2 of a site as far as node 1 needs it to arrive.
type informant struct {
	net.Listener
	site  *site
	link  *link.Link
	mu    sync.Mutex
	conns []net.Conn
}

// informant starts one; answer is called for each question of the node that arrives.
func (s *site) informant(t *testing.T, answer func(context.Context, *informant) (arrivalAnswer, error)) {
	t.Helper()
	secret, err := link.ReadSecret(s.secret)
	if err != nil {
		t.Fatal(err)
	}
	i := &informant{site: s}
	if i.Listener, err = net.Listen("tcp", s.net+"2:7947"); err != nil {
		t.Fatal(err)
	}
	handlers := map[string]link.Handler{verbArrive: func(ctx context.Context, _ link.Node, _ []byte) ([]byte, error) {
		a, err := answer(ctx, i)
		if err != nil {
			return nil, err
		}
		return json.Marshal(a)
	}}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.link, err = link.Open(link.Options{Listener: i, Identity: link.NewIdentity(), Cluster: "test", Secrets: []*link.Secret{secret}, Handlers: handlers, Log: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = i.link.Close() })
}

// Accept notes the connection, for hangUp.
func (i *informant) Accept() (net.Conn, error) {
	conn, err := i.Listener.Accept()
	if err == nil {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.conns = append(i.conns, conn)
	}
	return conn, err
}

// hangUp breaks all connections that have come.
func (i *informant) hangUp() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, conn := range i.conns {
		_ = conn.Close()
	}
}

// tell tells node 1 a session, and gives the answer that all has been told.
func (i *informant) tell(ctx context.Context, id string) (arrivalAnswer, error) {
	_, err := i.link.Call(ctx, i.site.net+"1:7947", verbTell, gossip.EncodeSessions("sessions", travelling(oneSession(id))))
	return arrivalAnswer{keyAnswer: keyAnswer{Index: 1}}, err
}

// TestArriveAsksAgain: a connection that breaks does not end the asking.
func TestArriveAsksAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var asked atomic.Int32
	s.informant(t, func(ctx context.Context, i *informant) (arrivalAnswer, error) {
		if asked.Add(1) <= 3 { // the link itself tries again where a connection had waited
			i.hangUp()
			return arrivalAnswer{}, net.ErrClosed
		}
		return i.tell(ctx, "a")
	})
	began := time.Now()
	n := s.begin(t, 1, s.conf(1, 2, learningApp))
	if !n.knows("a") && time.Since(began) < arrivalTime { // the machine may be busy
		t.Errorf("it takes clients untold, after %d questions", asked.Load())
	}
}

// TestArriveWhileTold: the ports stay closed while sessions keep coming.
func TestArriveWhileTold(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.informant(t, func(ctx context.Context, i *informant) (arrivalAnswer, error) {
		for began := time.Now(); time.Since(began) < arrivalTime*3/2 && pause(ctx, arrivalPause); {
			if _, err := i.tell(ctx, "early"); err != nil {
				return arrivalAnswer{}, err
			}
		}
		return i.tell(ctx, "last")
	})
	if n := s.begin(t, 1, s.conf(1, 2, learningApp)); !n.knows("last") {
		t.Error("it takes clients before it has been told all")
	}
}

// TestArriveWithSlowLog: a node that was killed before it wrote its image has no keys
// to gossip with until its log is open. The others put it off so long, and it waits.
func TestArriveWithSlowLog(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	nodes := s.inTable(t, learningApp)
	nodes[1].end(t)
	if err := os.RemoveAll(s.dir + "/data1/state/lkg.bin"); err != nil {
		t.Fatal(err)
	}
	for _, l := range []*living{nodes[2], nodes[3]} {
		l.cluster.feed.balancer.PutSessions("sessions", oneSession("a"))
	}
	n := s.begin(t, 1, s.conf(1, 3, learningApp), func(o *Options) {
		o.StoreCheck = func(string) (*exec.Cmd, error) {
			pause(t.Context(), arrivalTime*3/2)
			return exec.Command("/bin/sh", "-c", "exit 0"), nil
		}
	})
	if !n.knows("a") {
		t.Errorf("it takes clients untold, and sees %d other nodes", len(n.cluster.aliveNodes())-1)
	}
}

// untold is what a node says that takes clients without having been told.
const untold = "cluster: no other node has told this one"

// TestArrivePutOff: a node that is put off for ever takes clients in the end, and says so.
func TestArrivePutOff(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.informant(t, func(context.Context, *informant) (arrivalAnswer, error) { return arrivalAnswer{Later: true}, nil })
	n := s.begin(t, 1, s.conf(1, 2, learningApp))
	if !strings.Contains(n.stderr.String(), untold) {
		t.Error("it does not say that it is untold")
	}
}

// TestArriveAlone: a node whose others are down says so, unless it has never met them.
func TestArriveAlone(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for i, l := range s.inTable(t, learningApp) {
		if l.end(t); i == 1 && strings.Contains(l.stderr.String(), untold) {
			t.Errorf("the first node of a new cluster misses others:\n%s", l.stderr)
		}
	}
	n := s.begin(t, 1, s.conf(1, 3, learningApp))
	if log := n.stderr.String(); !strings.Contains(log, untold) || !strings.Contains(log, "none of them runs") {
		t.Error("it does not say that it is untold, and why")
	}
}

// TestArriveCatchesUp: a node that takes clients untold goes on asking. Gossip hands
// sessions over once, and what is lost of that nothing else brings.
func TestArriveCatchesUp(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	nodes := s.inTable(t, learningApp)
	nodes[1].end(t)
	nodes[3].end(t)
	other := nodes[2].cluster
	eventually(t, "it is alone", func() bool { return len(other.aliveNodes()) == 1 })
	other.arrived.Store(false) // so that it answers that it knows nothing
	other.feed.balancer.PutSessions("sessions", oneSession("handed over"))
	n := s.begin(t, 1, s.conf(1, 3, learningApp))
	eventually(t, "gossip hands over", func() bool { return n.knows("handed over") })
	other.feed.balancer.PutSessions("sessions", oneSession("missed"))
	other.arrived.Store(true)
	eventually(t, "it is told what it has missed", func() bool { return n.knows("missed") })
	n.stderr.wait(t, "cluster: this node has now been told")
}
