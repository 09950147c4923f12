package apishape

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/golden"
)

// A script is a list of steps. Each is a line that starts with "$ ", followed by its expected output. Lines that start
// with "#" are comments. These steps have output:
//
//	socket METHOD PATH [HEADER:VALUE]... [BODY]   a request to the current node's control socket; @FILE reads the body
//	http METHOD PATH [HEADER:VALUE]... [BODY]     a request to its HTTP port
//	weir ARGUMENT...                              a command with -o json
//	text ARGUMENT...                              a command without -o json; only the exit code is compared
//	event NAME TEXT                               the next event of the stream that has this name and contains TEXT
//	brief STEP                                    the first line of the step's output: the status or the exit code
//	STEP &                                        runs concurrently with the adjacent steps that end in "&"
//
// These have none:
//
//	start NODE [FILE]    starts a node, with FILE as its configuration, and makes it the current one
//	on NODE              selects the current node
//	configure FILE       replaces its configuration
//	stop NODE, kill NODE
//	lead                 makes it the leader, now and whenever a later step is retried
//	subscribe PATH       opens an event stream and waits for its first event
//	await REGEXP STEP    repeats the step until its output, before normalization, matches
//	repeat COUNT STEP    runs the step COUNT times
//	mask REGEXP          replaces matches in the strings of later outputs, until the next mask; '' masks nothing
//	keep NAME REGEXP     sets $NAME to the first group of a match in the last output, before normalization
//
// Single quotes group words. $DIR is a copy of testdata/files. $NET is a loopback subnet: node nN is at $NET.N, the
// backends are at $NET.11 to $NET.14, and nothing listens at $NET.19.

const (
	// timeout bounds each wait. It is generous, because the machine may be overloaded.
	timeout = 90 * time.Second
	// timeoutAfterFailure replaces it once a step has differed, so that one run reports all differences in time.
	timeoutAfterFailure = time.Second
	pollInterval        = 100 * time.Millisecond
	maxRunningScripts   = 6
)

// step is a step of a script with its output.
type step struct {
	line     int
	comments string // the comments and empty lines before it
	command  string
	want     string
	got      string
}

func (s *step) concurrent() bool { return strings.HasSuffix(s.command, " &") }

func parseScript(text string) (steps []*step) {
	comments := ""
	for i, line := range slices.Collect(strings.Lines(text)) {
		switch {
		case strings.HasPrefix(line, "$ "):
			steps = append(steps, &step{line: i + 1, comments: comments, command: strings.TrimSpace(line[2:])})
			comments = ""
		case line == "\n" || line[0] == '#':
			comments += line
		default:
			steps[len(steps)-1].want += line
		}
	}
	return steps
}

// runScripts runs the scripts that match pattern. They mostly wait, so several run at once, whatever -parallel says.
func runScripts(t *testing.T, pattern string, bin binaries) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts %s: %v", pattern, err)
	}
	var wg sync.WaitGroup
	running := make(chan struct{}, maxRunningScripts)
	for _, file := range files {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { runScript(t, file, bin) })
		})
	}
	wg.Wait()
}

func runScript(t *testing.T, file string, bin binaries) {
	text, err := os.ReadFile(file)
	check(t, err)
	steps := parseScript(string(text))
	env := newEnvironment(t, bin)
	var recorded strings.Builder
	for len(steps) > 0 {
		n := 1
		for n < len(steps) && steps[0].concurrent() && steps[n].concurrent() {
			n++
		}
		env.runSteps(steps[:n])
		for _, s := range steps[:n] {
			fmt.Fprintf(&recorded, "%s$ %s\n%s", s.comments, s.command, s.got)
			if s.got != s.want && !golden.Updating() {
				t.Errorf("%s:%d: $ %s\n%s", file, s.line, s.command, diff(s.want, s.got))
			}
		}
		steps = steps[n:]
	}
	if golden.Updating() {
		golden.Compare(t, file, recorded.String())
	}
}

// runSteps runs one step, or several concurrent ones.
func (e *environment) runSteps(steps []*step) {
	if steps[0].concurrent() {
		var wg sync.WaitGroup
		for _, s := range steps {
			wg.Go(func() { s.got = e.normalize(e.call(e.words(strings.TrimSuffix(s.command, " &"))), s.want) })
		}
		wg.Wait()
		return
	}
	s := steps[0]
	words := e.words(s.command)
	if e.control(words) {
		return
	}
	// Nodes learn of changes with a delay, so a read is repeated until it matches. So is a write that was not applied.
	matched := e.poll(func() bool {
		e.last = e.call(words)
		s.got = e.normalize(e.last, s.want)
		switch {
		case s.got == s.want:
			return true
		case tooEarly.MatchString(e.last.status):
			return false
		case s.want == "":
			return true
		}
		return !isRepeatable(words) && !notApplied.MatchString(e.last.body)
	})
	if !matched || (s.got != s.want && s.want != "") {
		e.timeout = timeoutAfterFailure
	}
}

var (
	tooEarly   = regexp.MustCompile(`no such event|connection refused`)
	notApplied = regexp.MustCompile(`"code": ?"(NoQuorum|TooManyConflicts|NotReady)"`)
	repeatable = regexp.MustCompile(`^(GET|HEAD|status|top|requests|list|get|history|show|diff|members|token|event|.*transfer)$`)
)

// isRepeatable reports whether running a step again leaves the output of later steps as it is.
func isRepeatable(words []string) bool {
	return slices.ContainsFunc(words[:min(3, len(words))], repeatable.MatchString)
}

// poll repeats done until it returns true, and reports whether it did so in time.
func (e *environment) poll(done func() bool) bool {
	deadline := time.Now().Add(e.timeout)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !done() {
		if time.Now().After(deadline) {
			return false
		}
		<-tick.C
		e.restoreLeader()
	}
	return true
}

var (
	wordPattern     = regexp.MustCompile(`'[^']*'|\S+`)
	variablePattern = regexp.MustCompile(`\$[A-Z]+`)
)

// words splits a step into words and expands their variables.
func (e *environment) words(command string) []string {
	words := wordPattern.FindAllString(command, -1)
	for i, word := range words {
		words[i] = e.expand(strings.Trim(word, "'"))
	}
	return words
}

func (e *environment) expand(text string) string {
	return variablePattern.ReplaceAllStringFunc(text, func(name string) string { return e.variables[name[1:]] })
}

// control runs a step that has no output. It returns false for other steps.
func (e *environment) control(words []string) bool {
	args := words[1:]
	switch words[0] {
	case "start":
		e.start(args[0], args[1:])
	case "on":
		e.node = args[0]
	case "configure":
		e.configure(args[0])
	case "stop", "kill":
		e.stop(args[0], words[0] == "kill")
	case "lead":
		e.leader = e.node
		e.await(`"role":"leader"`, "socket", "GET", "/v2/status")
	case "subscribe":
		e.subscribe(args[0])
	case "await":
		e.await(args[0], args[1:]...)
	case "repeat":
		count, err := strconv.Atoi(args[0])
		check(e.t, err)
		for range count {
			e.call(args[1:])
		}
	case "mask":
		e.mask = nil
		if args[0] != "" {
			e.mask = regexp.MustCompile(args[0])
		}
	case "keep":
		match := regexp.MustCompile(args[1]).FindStringSubmatch(e.last.String())
		if match == nil {
			e.t.Errorf("%q: no match in\n%s", words, e.last)
			break
		}
		e.variables[args[0]] = match[1]
	default:
		return false
	}
	return true
}

// await repeats a step until its output matches pattern. Later steps depend on it, so it always gets the full timeout.
func (e *environment) await(pattern string, words ...string) {
	defer func(before time.Duration) { e.timeout = before }(e.timeout)
	e.timeout = timeout
	re := regexp.MustCompile(pattern)
	matched := e.poll(func() bool {
		e.last = e.call(words)
		return re.MatchString(e.last.String())
	})
	if !matched {
		e.t.Fatalf("%q on %s: no match for %s in\n%s", words, e.node, pattern, e.last)
	}
}

// call runs a step that has output.
func (e *environment) call(words []string) output {
	args := words[1:]
	switch words[0] {
	case "socket":
		return e.request(e.socketClient(e.node), "http://weir", args)
	case "http":
		return e.request(e.client, "http://"+e.httpAddr(), args)
	case "weir":
		return e.command(append(slices.Clone(args), "-o", "json"))
	case "text":
		out := e.command(args)
		if out.status == "exit 0" {
			return output{status: out.status}
		}
		return out
	case "event":
		return e.nextEvent(args[0], args[1])
	case "brief":
		out := e.call(args)
		out.brief = true
		return out
	}
	return output{status: "unknown step " + words[0]}
}

// diff returns the lines that only want has, marked "-", and those that only got has, marked "+".
func diff(want, got string) string {
	a := slices.Collect(strings.Lines(want))
	b := slices.Collect(strings.Lines(got))
	common := make([][]int, len(a)+1) // common[i][j] is the length of the longest common subsequence of a[i:] and b[j:]
	for i := len(a); i >= 0; i-- {
		common[i] = make([]int, len(b)+1)
		for j := len(b) - 1; j >= 0 && i < len(a); j-- {
			common[i][j] = max(common[i+1][j], common[i][j+1])
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			}
		}
	}
	var out strings.Builder
	for i, j := 0, 0; i < len(a) || j < len(b); {
		switch {
		case i < len(a) && j < len(b) && a[i] == b[j]:
			i++
			j++
		case j == len(b) || (i < len(a) && common[i][j] == common[i+1][j]):
			fmt.Fprintf(&out, "- %3d %s", i+1, a[i])
			i++
		default:
			fmt.Fprintf(&out, "+ %3d %s", j+1, b[j])
			j++
		}
	}
	return out.String()
}
