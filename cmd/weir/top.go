package main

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

	"github.com/weir-lb/weir/node/control"
)

// topInterval is the refresh interval of `weir top`.
const topInterval = time.Second

// sample is a status report with its time.
type sample struct {
	at time.Time
	statusReport
}

func takeSample(ctx context.Context, c *control.Client) (m sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	m.statusReport, err = fetchReport(ctx, c)
	m.at = time.Now()
	return m, err
}

// top implements `weir top`. Without a terminal, or with --json, it prints the rates of one second and exits.
func top(ctx context.Context, e *nodeCommand) error {
	before, err := takeSample(ctx, e.client)
	if err != nil {
		return err
	}
	screen, isFile := e.out.(*os.File)
	if isFile && !e.option.json && term.IsTerminal(int(screen.Fd())) {
		return runInteractive(context.WithoutCancel(ctx), e.client, screen, before)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(topInterval):
	}
	now, err := takeSample(ctx, e.client)
	if err != nil {
		return err
	}
	f := diffSamples(&before, &now)
	return e.print(f, func(w io.Writer) {
		_, _ = io.WriteString(w, strings.Join(append(f.headerLines(), f.table(0)...), "\n")+"\n") // a broken pipe cannot be reported
	})
}

// runInteractive redraws the screen until a key or signal ends it, then restores the terminal.
func runInteractive(ctx context.Context, c *control.Client, screen *os.File, before sample) error {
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
	const enter, leave = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l" // alternate screen, hidden cursor
	_, _ = out.WriteString(enter)
	defer func() {
		_, _ = out.WriteString(leave)
		_ = out.Flush()
	}()
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	v := topView{f: diffSamples(&before, &before)}
	tick := time.NewTicker(topInterval)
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
			now, err := takeSample(ctx, c)
			if v.err = err; err == nil {
				v.f, before = diffSamples(&before, &now), now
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

// topView is the state of the screen.
type topView struct {
	f        topStats
	err      error // why the stats are stale
	scroll   int   // index of the first visible row
	pageSize int   // number of visible rows
}

// handleKey handles a keypress. It returns false to quit.
func (v *topView) handleKey(key string) bool {
	switch key {
	case "q", "Q", "\x03", "\x1b":
		return false
	case "\x1b[A", "\x1bOA", "k":
		v.scroll--
	case "\x1b[B", "\x1bOB", "j":
		v.scroll++
	case "\x1b[5~", "b":
		v.scroll -= v.pageSize
	case "\x1b[6~", " ":
		v.scroll += v.pageSize
	case "\x1b[H", "\x1b[1~", "g":
		v.scroll = 0
	}
	return true
}

// draw overwrites the previous lines in place, to avoid flicker.
func (v *topView) draw(w *bufio.Writer, width, height int) error {
	header, table := v.f.headerLines(), v.f.table(width)
	if v.err != nil {
		header = []string{printable(v.err.Error()), ""}
	}
	v.pageSize = max(1, height-len(header)-2) // minus the table header and the footer
	rows := table[1:]
	v.scroll = max(0, min(v.scroll, len(rows)-v.pageSize))
	shown := rows[v.scroll:min(len(rows), v.scroll+v.pageSize)]
	lines := append(append(header, table[0]), shown...)
	for len(lines) < height-1 {
		lines = append(lines, "")
	}
	lines = append(lines[:max(0, height-1)], "q ends, arrows and space move")
	_, _ = w.WriteString("\x1b[H")
	for i, line := range lines {
		if i > 0 {
			_, _ = w.WriteString("\r\n")
		}
		text := truncate(line, width)
		if i == len(header) || i == len(lines)-1 {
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
