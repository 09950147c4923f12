package cli

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/monitor"
)

// topRefreshInterval is the refresh interval of `weir top`.
const topRefreshInterval = time.Second

// topRefreshTimeout limits a refresh of the screen, during which keys have no effect. It leaves time to skip a frozen server.
const topRefreshTimeout = 7 * time.Second

func takeTopSample(ctx context.Context, c *control.Client) (monitor.Snapshot, error) {
	r, err := fetchStatusReport(ctx, c, true)
	if err != nil {
		return monitor.Snapshot{}, err
	}
	s := r.snapshot(time.Now()) // take the time first, because unresponsive nodes may delay the query below
	s.Activity, err = monitor.ActivityEndpoint.Call(ctx, c, nil)
	return s, err
}

// snapshot returns the snapshot of r, without counters.
func (r *statusReport) snapshot(at time.Time) monitor.Snapshot {
	return monitor.Snapshot{Time: at, Label: r.nodeLabel(), Problems: r.Problems, Upstreams: r.upstreams}
}

// topStats formats the rates that `weir top` shows.
type topStats struct{ monitor.Rates }

func ratesBetweenSamples(before, now *monitor.Snapshot) topStats {
	return topStats{monitor.RatesBetween(before, now)}
}

// runTop implements `weir top`. Without a terminal, or with JSON output, it prints the rates of one second and exits.
func runTop(ctx context.Context, e *commandInvocation) error {
	before, err := takeTopSample(ctx, e.client)
	if err != nil {
		return err
	}
	screen, isFile := e.out.(*os.File)
	isTerminal := isFile && e.program.mayUseTerminal() && term.IsTerminal(int(screen.Fd()))
	if isTerminal && !e.opts.printsJSON() {
		if e.client.Remote != nil {
			e.client.Remote.OnFailover = nil // the first line of the screen names the node
		}
		return runInteractiveTop(context.WithoutCancel(ctx), e.client, screen, before)
	}
	if !tick.Sleep(ctx, topRefreshInterval) {
		return ctx.Err()
	}
	now, err := takeTopSample(ctx, e.client)
	if err != nil {
		return err
	}
	f := ratesBetweenSamples(&before, &now)
	return e.printResult(f.Rates, func(w io.Writer) {
		_, _ = io.WriteString(w, strings.Join(f.nonInteractiveLines(), "\n")+"\n") // a broken pipe cannot be reported
	})
}

// runInteractiveTop redraws the screen until a key or signal ends it, then restores the terminal.
func runInteractiveTop(ctx context.Context, c *control.Client, screen *os.File, before monitor.Snapshot) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	keys := make(chan string)
	if in := int(os.Stdin.Fd()); term.IsTerminal(in) {
		old, err := term.MakeRaw(in)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(in, old) }() // fails only if the terminal is gone
		go readKeys(ctx, os.Stdin, keys)
	}
	out := bufio.NewWriterSize(screen, 64<<10)
	const enterAltScreen, leaveAltScreen = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l" // switch to and from the alternate screen, with the cursor hidden
	_, _ = out.WriteString(enterAltScreen)
	defer func() {
		_, _ = out.WriteString(leaveAltScreen)
		_ = out.Flush()
	}()
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	v := topView{stats: ratesBetweenSamples(&before, &before)}
	tick := time.NewTicker(topRefreshInterval)
	defer tick.Stop()
	for {
		width, height, err := term.GetSize(int(screen.Fd()))
		if err != nil || width == 0 || height == 0 {
			width, height = 80, 24
		}
		if err := v.draw(out, width, height); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-resized:
		case key := <-keys:
			if !v.handleKey(key) {
				return nil
			}
		case <-tick.C:
			limit, cancel := context.WithTimeout(ctx, topRefreshTimeout)
			now, err := takeTopSample(limit, c)
			cancel()
			v.refreshErr = err
			if err == nil {
				v.stats = ratesBetweenSamples(&before, &now)
				before = now
			}
		}
	}
}

// readKeys sends each keypress to keys: a single byte or an escape sequence.
func readKeys(ctx context.Context, in io.Reader, keys chan<- string) {
	buf := make([]byte, 16)
	for {
		n, err := in.Read(buf)
		if err != nil {
			return
		}
		for typed := string(buf[:n]); typed != ""; {
			size := 1
			if typed[0] == '\x1b' {
				size = len(typed)
			}
			select {
			case keys <- typed[:size]:
				typed = typed[size:]
			case <-ctx.Done():
				return
			}
		}
	}
}

// topView is the state of the interactive `weir top` screen.
type topView struct {
	stats        topStats
	refreshErr   error // last refresh error; the stats are stale while it is set
	selectedTab  int   // selected tab; 0 is the overview
	scrollOffset int   // index of the first visible row
	pageSize     int   // number of visible rows
}

// handleKey handles a keypress. It returns false to quit.
func (v *topView) handleKey(key string) bool {
	switch key {
	case "q", "Q", "\x03", "\x1b":
		return false
	case "\x1b[A", "\x1bOA", "k":
		v.scrollOffset--
	case "\x1b[B", "\x1bOB", "j":
		v.scrollOffset++
	case "\x1b[5~", "b":
		v.scrollOffset -= v.pageSize
	case "\x1b[6~", " ":
		v.scrollOffset += v.pageSize
	case "\x1b[H", "\x1b[1~", "g":
		v.scrollOffset = 0
	case "1", "2", "3", "4", "5":
		v.selectedTab = int(key[0] - '1')
		v.scrollOffset = 0
	}
	return true
}

// topFooter lists the key bindings at the bottom of the `weir top` screen.
const topFooter = "1 overview  2 routes  3 upstreams  4 clients  5 paths  up/down scroll  q quit"

// tables returns the tables of the current tab, cut to height lines in all. The first line of each is its header.
func (v *topView) tables(width, height int) [][]string {
	f := &v.stats
	switch v.selectedTab {
	case 1:
		return [][]string{v.visibleRows(f.routeTable(width), height)}
	case 2:
		return [][]string{v.visibleRows(f.upstreamTable(width), height)}
	case 3:
		return fitTablesToHeight(height, clientTable("CLIENT", f.Clients, width), clientTable("CLIENT BY ERRORS", f.ClientsByErrors, width))
	case 4:
		return fitTablesToHeight(height, pathTable("PATH", f.Paths, width), pathTable("PATH BY ERRORS", f.PathsByErrors, width),
			pathTable("PATH BY LATENCY", f.PathsByLatency, width))
	}
	return fitTablesToHeight(height, f.routeTable(width), f.upstreamTable(width), clientTable("CLIENT", f.Clients, width))
}

// visibleRows returns the header of table and the rows at the scroll position.
func (v *topView) visibleRows(table []string, height int) []string {
	rows := table[1:]
	v.pageSize = max(1, height-1)
	v.scrollOffset = max(0, min(v.scrollOffset, len(rows)-v.pageSize))
	return append(table[:1:1], rows[v.scrollOffset:min(len(rows), v.scrollOffset+v.pageSize)]...)
}

// fitTablesToHeight cuts the longest tables until they have height lines in all, or only headers.
func fitTablesToHeight(height int, tables ...[]string) [][]string {
	for {
		total, longest := 0, 0
		for i, t := range tables {
			total += len(t)
			if len(t) >= len(tables[longest]) {
				longest = i
			}
		}
		if total <= height || len(tables[longest]) == 1 {
			return tables
		}
		tables[longest] = tables[longest][:len(tables[longest])-1]
	}
}

// draw overwrites the previous lines in place, to avoid flicker.
func (v *topView) draw(w *bufio.Writer, width, height int) error {
	lines := v.stats.headerLines()
	inverse := map[int]bool{height - 1: true}
	if v.refreshErr != nil {
		lines = []string{escapeUnprintable(v.refreshErr.Error()), ""}
	}
	for _, table := range v.tables(width, height-len(lines)-1) {
		inverse[len(lines)] = true
		lines = append(lines, table...)
	}
	for len(lines) < height-1 {
		lines = append(lines, "")
	}
	lines = append(lines[:max(0, height-1)], topFooter)
	_, _ = w.WriteString("\x1b[H")
	for i, line := range lines {
		if i > 0 {
			_, _ = w.WriteString("\r\n")
		}
		text := truncate(line, width)
		if inverse[i] {
			text = "\x1b[7m" + text + strings.Repeat(" ", max(0, width-len([]rune(text)))) + "\x1b[0m"
		}
		_, _ = w.WriteString(text + "\x1b[K")
	}
	return w.Flush() // also reports errors from earlier writes
}

// truncate shortens line to width characters, with an ellipsis.
func truncate(line string, width int) string {
	if runes := []rune(line); len(runes) > width {
		return string(runes[:max(0, width-1)]) + "…"
	}
	return line
}
