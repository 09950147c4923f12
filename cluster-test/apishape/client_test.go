package apishape

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// output is the result of a request or a command.
type output struct {
	status  string   // such as "200" or "exit 1"
	headers []string // sorted
	body    string   // for a command, its stdout and then its stderr
	brief   bool     // only the status is compared
}

func (o output) String() string {
	return strings.Join(slices.Concat([]string{o.status}, o.headers, []string{o.body}), "\n")
}

var (
	recordedHeader = regexp.MustCompile(`^(Etag|Allow|Retry-After|Content-Type|Cache-Control|Location|Idempotency-Key|(X-)?Weir-.*)$`)
	headerArgument = regexp.MustCompile(`^([A-Z][\w-]+):(.*)`)
)

func (e *environment) socketClient(node string) *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", e.nodeFile(node, "data/control.sock"))
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// newRequest returns the request that args describe: METHOD PATH [HEADER:VALUE]... [BODY].
func (e *environment) newRequest(ctx context.Context, base string, args []string) (*http.Request, error) {
	header := http.Header{}
	body := ""
	for _, arg := range args[2:] {
		if match := headerArgument.FindStringSubmatch(arg); match != nil {
			header.Set(match[1], match[2])
		} else {
			body = arg
		}
	}
	if file, ok := strings.CutPrefix(body, "@"); ok {
		data, err := os.ReadFile(filepath.Join(e.dir, file))
		if err != nil {
			return nil, err
		}
		body = string(data)
	}
	req, err := http.NewRequestWithContext(ctx, args[0], base+args[1], strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	req.Host = header.Get("Host")
	return req, nil
}

func (e *environment) request(client *http.Client, base string, args []string) output {
	ctx, cancel := context.WithTimeout(e.t.Context(), timeout)
	defer cancel()
	req, err := e.newRequest(ctx, base, args)
	if err != nil {
		return output{status: err.Error()}
	}
	resp, err := client.Do(req)
	if err != nil {
		return output{status: err.Error()}
	}
	defer resp.Body.Close()
	out := responseHead(resp)
	if resp.Header.Get("Content-Type") == "text/event-stream" {
		line, _ := bufio.NewReader(resp.Body).ReadString('\n') // an error shows as a missing line
		out.body = line
		return out
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return output{status: err.Error()}
	}
	out.body = string(body)
	if resp.Header.Get("Content-Type") == "application/octet-stream" {
		out.body = "saved as download"
		if err := os.WriteFile(filepath.Join(e.dir, "download"), body, 0o600); err != nil {
			out.body = err.Error()
		}
	}
	return out
}

func responseHead(resp *http.Response) output {
	out := output{status: fmt.Sprint(resp.StatusCode)}
	for name, values := range resp.Header {
		if recordedHeader.MatchString(name) {
			out.headers = append(out.headers, name+": "+strings.Join(values, ", "))
		}
	}
	slices.Sort(out.headers)
	return out
}

// command runs a weir command for the current node.
func (e *environment) command(args []string) output {
	return e.run(e.bin.commands, slices.Concat(args, []string{"-c", e.nodeFile(e.node, "weir.conf")})...)
}

// stderrMark separates a command's stdout from its stderr.
const stderrMark = "stderr:\n"

func (e *environment) run(binary string, args ...string) output {
	ctx, cancel := context.WithTimeout(e.t.Context(), 2*timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = e.dir
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if cmd.ProcessState == nil {
		return output{status: err.Error()}
	}
	out := output{status: fmt.Sprint("exit ", cmd.ProcessState.ExitCode()), body: string(stdout)}
	if stderr.Len() > 0 {
		out.body += stderrMark + stderr.String()
	}
	return out
}

// eventLog collects the server-sent events of a stream.
type eventLog struct {
	mu     sync.Mutex
	events []string // each with its lines "event:", "id:" and "data:"
}

func (l *eventLog) read(stream io.Reader) {
	event := ""
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		if lines.Text() != "" {
			event += lines.Text() + "\n"
			continue
		}
		l.mu.Lock()
		l.events = append(l.events, event)
		l.mu.Unlock()
		event = ""
	}
}

// take removes and returns the first event that has the name and contains text, or returns "".
func (l *eventLog) take(name, text string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, event := range l.events {
		if strings.HasPrefix(event, "event: "+name+"\n") && strings.Contains(event, text) {
			l.events = slices.Delete(l.events, i, i+1)
			return event
		}
	}
	return ""
}

// subscribe opens an event stream until the test ends. Changes are reported only after the server's first poll, so it
// waits for an event.
func (e *environment) subscribe(path string) {
	req, err := e.newRequest(e.t.Context(), "http://"+e.httpAddr(), []string{"GET", path})
	check(e.t, err)
	resp, err := e.client.Do(req)
	check(e.t, err)
	e.t.Cleanup(func() { resp.Body.Close() })
	e.events = &eventLog{}
	go e.events.read(resp.Body)
	e.await("data: ", "event", "stats", "")
}

func (e *environment) nextEvent(name, text string) output {
	head, data, found := strings.Cut(e.events.take(name, text), "data: ")
	if !found {
		return output{status: "no such event"}
	}
	lines := strings.Split(head+"data: ", "\n")
	return output{status: lines[0], headers: lines[1:], body: data}
}
