package animation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	frameInterval = 250 * time.Millisecond
	readingTime   = 3 * time.Second // how long a result stays on the screen
)

// nodeState is what a node reports about its drain.
type nodeState string

const (
	standby  nodeState = "standby"
	draining nodeState = "draining"
	drained  nodeState = "drained"
)

// A frame is the state of the site at one moment.
type frame struct {
	title    string
	terminal string
	holder   int // an index of the nodes, or noNode
	nodes    [nodeCount]nodeState
	clientStats
}

// isPassedOn reports whether a client has a long connection on another node than the holder.
func (f frame) isPassedOn(client int) bool {
	node := f.servingNode[client]
	if client == usersClient || node == noNode {
		return false
	}
	return f.holder != noNode && f.holder != node
}

// A recorder runs commands, keeps their output as a terminal would, and captures frames.
type recorder struct {
	cluster *harness.Cluster
	clients *clients

	mu       sync.Mutex
	title    string
	terminal string
	frames   []frame
}

// TestRecordAnimation writes docs/images/demo.svg, unless a client has seen an error.
func TestRecordAnimation(t *testing.T) {
	testtier.Slow(t)
	program.SkipUnlessRecording(t)
	if !network.Available() {
		t.Fatal("cannot create network namespaces; that needs root, and in a container CAP_SYS_ADMIN")
	}
	c := startSite(t)
	r := &recorder{cluster: c, clients: &clients{cluster: c}}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for range userCount {
		running.Go(func() { r.clients.browse(ctx) })
	}
	r.startLongConnections(ctx, &running)
	r.setTitle(fmt.Sprintf("A download, a WebSocket and %d users reach weir at one virtual IP", userCount))
	running.Go(func() {
		for tick.Await(ctx, frameInterval) {
			r.capture()
		}
	})
	tick.Sleep(ctx, readingTime)
	still := r.showDrain(ctx)
	r.showRoll(ctx)
	stop()
	running.Wait()

	if err := checkConnectionsContinued(r.frames); err != nil {
		t.Error(err)
	}
	if t.Failed() {
		c.DumpLogs()
		return
	}
	path := filepath.Join(harness.RepoRoot, "docs", "images", "demo.svg")
	if err := os.WriteFile(path, []byte(renderAnimation(r.frames, still)), 0o644); err != nil {
		t.Fatal(err)
	}
	fmt.Printf("wrote %s, which lasts %v\n", path, time.Duration(len(r.frames))*frameInterval)
}

// startLongConnections returns once the download and the WebSocket make progress. The client closes the WebSocket after the download.
func (r *recorder) startLongConnections(ctx context.Context, running *sync.WaitGroup) {
	t := r.cluster.T
	webSocketCtx, closeWebSocket := context.WithCancel(ctx)
	running.Go(func() {
		defer closeWebSocket()
		if err := r.clients.download(); err != nil {
			t.Errorf("the download: %v", err)
		}
	})
	running.Go(func() {
		if err := r.clients.echo(webSocketCtx); err != nil {
			t.Errorf("the WebSocket: %v", err)
		}
	})
	r.cluster.Await("the clients", func() error {
		if s := r.clients.snapshot(); min(s.downloadedBytes, s.echoes, s.sessions) == 0 {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// showDrain returns the index of a frame with the result.
func (r *recorder) showDrain(ctx context.Context) (result int) {
	n := r.cluster.Nodes[firstHolder]
	r.setTitle("Draining " + n.Name + " moves the virtual IP. The download and the WebSocket continue")
	r.runCommand(n, "weir node drain")
	r.setTitle(n.Name + " is drained and can reboot. The download and the WebSocket were not cut")
	tick.Sleep(ctx, readingTime)
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.frames) - 1
}

func (r *recorder) showRoll(ctx context.Context) {
	r.setTitle("A rolling deployment restarts each backend once its users have left")
	r.runCommand(r.cluster.Nodes[0], "weir upstream roll app --until-idle 1s -- restart-backend {port}")
	r.setTitle("Both backends are restarted, and no user was signed out")
	tick.Sleep(ctx, readingTime)
}

// checkConnectionsContinued returns an error unless the download and the WebSocket made progress after the virtual IP had moved.
func checkConnectionsContinued(frames []frame) error {
	passedOn := slices.DeleteFunc(slices.Clone(frames), func(f frame) bool {
		return !f.isPassedOn(downloadClient) || !f.isPassedOn(webSocketClient)
	})
	if len(passedOn) == 0 {
		return errors.New("the virtual IP did not move while the download and the WebSocket were open")
	}
	first, last := passedOn[0], passedOn[len(passedOn)-1]
	if first.downloadedBytes == last.downloadedBytes || first.echoes == last.echoes {
		return errors.New("the download or the WebSocket made no progress after the virtual IP had moved")
	}
	return nil
}

func (r *recorder) setTitle(title string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.title = title
}

// runCommand clears the terminal and runs a shell command on a node.
func (r *recorder) runCommand(n *harness.Node, command string) {
	r.mu.Lock()
	r.terminal = ""
	r.mu.Unlock()
	fmt.Fprintln(r, n.Name+prompt+command)
	cmd := n.Host.Command("timeout", fmt.Sprint(harness.Timeout.Seconds()), "sh", "-c", command)
	cmd.Env = append(os.Environ(), "PATH="+r.cluster.Dir+":"+os.Getenv("PATH"), "WEIR_CONF="+n.Path("weir.conf"))
	cmd.Stdout = r
	cmd.Stderr = r
	if err := cmd.Run(); err != nil {
		r.cluster.DumpLogs()
		r.cluster.T.Fatalf("%s: %v", command, err)
	}
}

// Write prints to the recorded terminal and to the real one.
func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.terminal += string(p)
	return os.Stdout.Write(p)
}

func (r *recorder) capture() {
	f := frame{holder: findHolder(r.cluster), clientStats: r.clients.snapshot()}
	for i, n := range r.cluster.Nodes {
		status, err := n.Client().Status(r.cluster.T.Context())
		switch {
		case err != nil:
			r.cluster.T.Errorf("status of %s: %v", n.Name, err)
		case !status.Draining:
			f.nodes[i] = standby
		case status.Traffic.Active > 0:
			f.nodes[i] = draining
		default:
			f.nodes[i] = drained
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f.title = r.title
	f.terminal = strings.TrimSpace(r.terminal)
	r.frames = append(r.frames, f)
}
