package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

const (
	frameInterval    = time.Second
	readingTime      = 6 * time.Second // how long a result stays on the screen
	recordingTimeout = 3 * time.Minute
)

// A frame is the state of the demo at one moment.
type frame struct {
	title    string
	terminal string
	users    userStats
}

// A recorder runs commands of the demo's instructions, and keeps their output as a terminal would.
type recorder struct {
	demo *demo

	mu       sync.Mutex
	title    string
	terminal string
}

// recordAnimation supervises the services during a rolling deployment and a node failure, and writes the animation to path.
func (s *demo) recordAnimation(ctx context.Context, path string, services []*service, users *simulatedUsers) error {
	ctx, cancel := context.WithTimeout(ctx, recordingTimeout)
	defer cancel()
	tick.Sleep(ctx, 2*maxUserPause) // until the users have signed in

	r := &recorder{demo: s}
	lastNodePID := services[len(services)-1].PID()
	var (
		running   sync.WaitGroup
		frames    []frame
		scenesErr error
	)
	running.Go(func() {
		defer cancel()
		scenesErr = r.runScenes(ctx, lastNodePID)
	})
	running.Go(func() {
		for tick.Sleep(ctx, frameInterval) {
			frames = append(frames, r.capture(users.snapshot()))
		}
	})
	superviseErr := supervise(ctx, services, recordingTimeout) // the killed node stays down
	cancel()
	running.Wait()
	if err := errors.Join(superviseErr, scenesErr); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(renderAnimation(frames)), 0o644)
}

func (r *recorder) runScenes(ctx context.Context, lastNodePID int) error {
	r.startScene("1. A rolling deployment restarts each backend once its users have left")
	if err := r.runCommand(ctx, rollCommand()); err != nil {
		return err
	}
	tick.Sleep(ctx, readingTime)

	r.startScene("2. A node fails, and its users stay signed in on the others")
	if err := r.runCommand(ctx, fmt.Sprintf("kill -9 %d   # node %s", lastNodePID, r.demo.nodes[nodeCount-1].name)); err != nil {
		return err
	}
	tick.Sleep(ctx, readingTime)
	if err := r.runCommand(ctx, "weir status | head -n 3"); err != nil {
		return err
	}
	tick.Sleep(ctx, 2*readingTime)
	return ctx.Err()
}

func (r *recorder) startScene(title string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.title = title
	r.terminal = ""
}

func (r *recorder) runCommand(ctx context.Context, command string) error {
	fmt.Fprintln(r, prompt+command)
	cmd := exec.CommandContext(ctx, "sh", "-c", r.demo.exportCommand()+"; "+command)
	cmd.Stdout = r
	cmd.Stderr = r
	cmd.WaitDelay = stopTimeout
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	return nil
}

// Write prints to the recorded terminal and to the real one.
func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.terminal += string(p)
	return os.Stdout.Write(p)
}

func (r *recorder) capture(users userStats) frame {
	r.mu.Lock()
	defer r.mu.Unlock()
	return frame{title: r.title, terminal: strings.TrimSpace(r.terminal), users: users}
}
