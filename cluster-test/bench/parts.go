package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// parts is what a proxy does, in the order of the table.
func parts() []string {
	return []string{"program", "Go's runtime", "sending", "receiving", "waiting", "connecting", "accepting", "closing", "other calls"}
}

// partFor is how long each proxy is looked at in a round, and partRounds how often, in reversed order every other time.
const (
	partFor    = 3 * time.Second
	partRounds = 4
)

// divide shows where the time of one request goes, in µs, for each proxy of each case.
func (b *bench) divide(ctx context.Context, w io.Writer) error {
	stop, err := b.prepare(ctx)
	if err != nil {
		return err
	}
	defer stop()
	fmt.Fprintf(w, "| case | proxy | all | %s |\n|---|---|--:|%s\n", strings.Join(parts(), " | "), strings.Repeat("--:|", len(parts())))
	for _, c := range b.cases {
		if c.load == idle || c.many() {
			return fmt.Errorf("case %s has no requests to divide", c.name)
		}
		if err := b.divideCase(ctx, w, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// share is what is known of one proxy.
type share struct {
	in      *instance
	costs   []float64 // of a request in µs, a round each
	samples map[string]int
}

func (b *bench) divideCase(ctx context.Context, w io.Writer, c benchCase) error {
	var shares []*share
	for _, p := range b.entrants(c) {
		in, err := b.enter(ctx, p, &c)
		if in != nil {
			defer in.stop()
		}
		if err != nil {
			return err
		}
		shares = append(shares, &share{in: in, samples: map[string]int{}})
	}
	for range partRounds {
		for _, s := range shares {
			if err := b.look(ctx, s, c); err != nil {
				return err
			}
		}
		slices.Reverse(shares)
	}
	for _, s := range shares {
		slices.Sort(s.costs)
		cost, all := s.costs[len(s.costs)/2], 0
		for _, n := range s.samples {
			all += n
		}
		fmt.Fprintf(w, "| %s | %s | %.1f |", c.name, s.in.proxy.name, cost)
		for _, part := range parts() {
			fmt.Fprintf(w, " %.1f |", cost*float64(s.samples[part])/float64(max(all, 1)))
		}
		fmt.Fprintln(w)
	}
	return nil
}

// look samples a proxy's stacks under the case's load.
func (b *bench) look(ctx context.Context, s *share, c benchCase) error {
	data := filepath.Join(b.dir, "parts.data")
	record := exec.CommandContext(ctx, "perf", "record", "-q", "-g", "-F", "1999", "-o", data, "-p", strconv.Itoa(s.in.ID()),
		"--", "sleep", fmt.Sprint(partFor.Seconds()))
	var said bytes.Buffer
	record.Stderr = &said
	if err := record.Start(); err != nil {
		return err
	}
	o, failed := b.sample(ctx, s.in, c, partFor)
	if err := record.Wait(); err != nil {
		return fmt.Errorf("perf record: %w: %s", err, bytes.TrimSpace(said.Bytes()))
	}
	if failed != nil {
		return failed
	}
	s.costs = append(s.costs, o.perRq)
	text, err := exec.CommandContext(ctx, "perf", "script", "-i", data, "-F", "ip,sym,dso").Output()
	if err != nil {
		return fmt.Errorf("perf script: %w", err)
	}
	return countParts(bytes.NewReader(text), s.samples)
}

// countParts reads the stacks that perf script prints, the innermost function first and an empty line behind each, and counts
// the part to which each belongs.
func countParts(r io.Reader, counts map[string]int) error {
	lines := bufio.NewScanner(r)
	var stack []string
	end := func() {
		if len(stack) > 0 {
			counts[partOf(stack)]++
			stack = stack[:0]
		}
	}
	for lines.Scan() {
		if line := strings.TrimSpace(lines.Text()); line != "" {
			stack = append(stack, line)
			continue
		}
		end()
	}
	end()
	return lines.Err()
}

// inRuntime tells of a frame that waits, wakes, locks or allocates for goroutines; to copy memory is the program's work.
func inRuntime(frame string) bool {
	in := func(prefix string) bool { return strings.Contains(frame, " "+prefix) }
	return in("runtime.") && !in("runtime.mem") || in("internal/poll.") || in("sync.") || in("internal/sync.")
}

// partOf finds the outermost function of the kernel that tells why it was called: sending over loopback, it does the receiver's
// work, too.
func partOf(stack []string) string {
	if !strings.Contains(stack[0], "[kernel") {
		if inRuntime(stack[0]) {
			return "Go's runtime"
		}
		return "program"
	}
	for _, frame := range slices.Backward(stack) {
		if !strings.Contains(frame, "[kernel") {
			continue
		}
		for _, known := range []struct{ part, names string }{
			{"sending", "sendmsg sock_write_iter splice_to_socket"}, {"receiving", "recvmsg sock_read_iter splice_read"},
			{"waiting", "epoll ep_ futex"}, {"connecting", "connect __sys_socket"}, {"accepting", "accept"}, {"closing", "fput close"},
		} {
			for name := range strings.FieldsSeq(known.names) {
				if strings.Contains(frame, name) {
					return known.part
				}
			}
		}
	}
	return "other calls"
}
