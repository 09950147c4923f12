package proxy

import (
	"net"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// faulty is a client on whose side weir meets a fault, whatever is done there.
type faulty struct {
	request.Nowhere
	badBody
}

func (faulty) Write([]byte) error    { panic("fault") }
func (faulty) Flush() error          { panic("fault") }
func (faulty) Next() ([]byte, error) { panic("fault") }

type faultyTunnel struct{}

func (faultyTunnel) Each(func([]byte) error, func() int64) error { panic("fault") }
func (faultyTunnel) Write(p []byte) (int, error)                 { return len(p), nil }
func (faultyTunnel) Interrupt()                                  {}

// A fault in weir on a goroutine that works beside a request's own ends that request, and is in the log once.
func TestFaultsBesideARequest(t *testing.T) {
	t.Parallel()
	spooled := func(piece string) func(*testing.T, *request.Request) {
		return func(t *testing.T, r *request.Request) {
			d := delivery{h: &Handler{rules: rules{bufferMemory: 100}}, r: r}
			d.startSpool()
			_ = d.spool.put([]byte(piece)) // the fault may have come first
			<-d.spool.done
			if d.end(); !r.Reply.Broken {
				t.Error("the reply counts as whole")
			}
		}
	}
	for name, serve := range map[string]func(*testing.T, *request.Request){
		"spool that writes":  spooled("body"),
		"spool that flushes": spooled(""),
		"upload": func(t *testing.T, r *request.Request) {
			x := &fetch{r: r, via: overHTTP2{}, body: body{r: r, length: -1}}
			p := &endingPeer{x: x}
			x.body.start(p, 0)
			if f := x.waitFailed(wire.ErrInterrupted); !f.client || f.status != 500 || p.seen == nil || !p.interrupted {
				t.Errorf("the wait ended with %+v, the peer is %+v", f, p)
			}
		},
		"tunnel": func(t *testing.T, r *request.Request) {
			r.Attempts = make([]request.Attempt, 1)
			x := &fetch{r: r, h: &Fetcher{}, conn: silentPeer(t)}
			x.relay(faultyTunnel{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var lines []string
			r := &request.Request{}
			r.Reset(&client.Info{}, 0)
			r.Log = errorlog.NewFunc(errorlog.Alert, func(_ errorlog.Level, _ uint64, line string) { lines = append(lines, line) })
			r.Out, r.Body.Source, r.Body.Framing = faulty{}, faulty{}, request.FramingChunked
			serve(t, r)
			if len(lines) != 1 || !strings.Contains(lines[0], "fault in weir: fault") || !strings.Contains(lines[0], "survive_test.go") {
				t.Errorf("the log has %q", lines)
			}
		})
	}
}

// silentPeer is a connection on which nothing comes.
func silentPeer(t *testing.T) *connect.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	c := &connect.Conn{}
	nc, err := net.Dial("tcp", l.Addr().String())
	if err == nil {
		err = c.Init(nc)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
