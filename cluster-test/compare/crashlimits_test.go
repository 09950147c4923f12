package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/process/pidfile"
)

// underLimits is a shell command that runs its arguments with 1 GB of memory and a minute of CPU time. Unlike the resident
// size, the data limit also counts memory that is allocated and not yet used.
const underLimits = `ulimit -d 1048576 && ulimit -t 60 && exec "$0" "$@"`

// TestNoConfigurationCrashes gives the real binary extreme numbers, nesting and includes: with -t, by a reload, and as
// runtime changes. It may refuse them, but must not end, panic or exceed underLimits.
//
// The variables of TestNoRequestCrashes choose the cases.
func TestNoConfigurationCrashes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newLimitHarness(t)
	samples := extremeSamples()
	t.Run("templates", c.checkTemplates)
	forEachCrashSeed(t, "5", func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 3))
		m := &extremeGenerator{newGeneratorFor(r, samples)}
		c.startWith(t, c.pruneRejected(t, m.config(0)))
		defer c.stop()

		shapes := extremeShapes()
		c.reloadShape(t, r, shapes[(seed-1)%uint64(len(shapes))])
		for range 2 {
			c.reload(t, c.pruneRejected(t, m.config(30)))
			c.sendRequests(r)
			c.changeAtRuntime(t, m)
			c.sendRequests(r)
			c.checkAlive(t)
		}
	})
}

// limitHarness is a crashHarness that runs weir underLimits.
type limitHarness struct {
	*crashHarness
	limitArgs []string // the arguments of the shell, up to those of weir
}

func newLimitHarness(t *testing.T) *limitHarness {
	t.Helper()
	c := &limitHarness{crashHarness: newCrashHarness(t)}
	c.limitArgs = []string{"-c", underLimits, c.program}
	weirArgs := c.args
	c.program = "sh"
	c.args = func(dir, conf string) []string { return append(c.limitArgs[:3:3], weirArgs(dir, conf)...) }
	return c
}

func (c *limitHarness) startWith(t *testing.T, text string) {
	t.Helper()
	if err := c.start(t.Context(), text); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
}

// runCommand runs weir with args, and fails the test unless it succeeds or ends with an error message of its own.
func (c *limitHarness) runCommand(t *testing.T, args ...string) (out []byte, succeeded bool) {
	t.Helper()
	out, err := exec.Command(c.program, args...).CombinedOutput()
	t.Logf("%.200s: %v: %.300s", strings.Join(args[len(c.limitArgs):], " "), err, out)
	exit, _ := errors.AsType[*exec.ExitError](err)
	if panicOutput.Match(out) || (err != nil && (exit == nil || !exit.Exited())) {
		t.Fatalf("the command has crashed: %v\n%.3000s", err, out)
	}
	return out, err == nil
}

// reload tests a configuration and then reloads it, whatever the result of the test.
func (c *limitHarness) reload(t *testing.T, text string) {
	t.Helper()
	t.Logf("configuration:\n%.8000s", text)
	file := filepath.Join(c.dir, "proxy.conf")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	c.runCommand(t, append(c.args(c.dir, file), "-t")...)
	c.runCommand(t, append(c.args(c.dir, file), "-s", "reload")...)
	c.checkAlive(t)
}

// reloadShape reloads a configuration whose http block has the given shape.
func (c *limitHarness) reloadShape(t *testing.T, r *rand.Rand, shape extremeShape) {
	t.Helper()
	dir := t.TempDir()
	text, files := shape(r)
	var err error
	for name, text := range files {
		path := filepath.Join(dir, name)
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			err = errors.Join(err, os.Symlink(target, path))
			continue
		}
		err = errors.Join(err, os.WriteFile(path, []byte(strings.ReplaceAll(text, "INCLUDES", dir)), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	text = "events { }\nhttp { access_log off; client_body_temp_path TEMP; proxy_temp_path TEMP; server { listen PLAIN; }\n" + text + "\n}"
	c.reload(t, strings.ReplaceAll(c.expandConf(text, c.files, c.refusing), "INCLUDES", dir))
}

func (c *limitHarness) sendRequests(r *rand.Rand) {
	for _, target := range []string{"/", "/cached/a", "/big.txt", "/ring", "/rolling"} {
		q := newCrashRequest(r)
		q.target = target
		c.origin.expect(q.response)
		send(c.proxy, q, c.origin.received) // any response is acceptable
	}
	huge := &request{protocol: "plain", method: "POST", target: "/", host: "a", headers: []string{"Content-Length: 100000000000"}}
	if conn, err := dial(c.proxy, huge); err == nil {
		fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: a\r\n%s\r\n\r\nthe rest never comes", huge.method, huge.target, huge.headers[0])
		conn.Close()
	}
}

// control runs a command against the running weir.
func (c *limitHarness) control(t *testing.T, command string) (out []byte, succeeded bool) {
	t.Helper()
	socket := pidfile.ControlSocketPath(filepath.Join(c.dir, "pid"))
	words := strings.Fields(c.expandConf(command, c.files, c.refusing))
	return c.runCommand(t, append(append(c.limitArgs[:3:3], words...), "--socket", socket)...)
}

// callAPI sends a call that is written as in extremeAPICalls.
func (c *limitHarness) callAPI(t *testing.T, call string) (status, body string) {
	t.Helper()
	parts := strings.SplitN(c.expandConf(call, c.files, c.refusing)+" ", " ", 3)
	q := &request{protocol: "plain", method: parts[0], target: "/api/" + parts[1], host: c.httpAddr, body: strings.TrimSpace(parts[2])}
	a := send(c.proxy, q, func() {})
	t.Logf("%s %s %.100s: %s %.200s", q.method, q.target, q.body, a.status, a.body)
	return a.status, a.body
}

// checkTemplates requires weir to understand each command and API call. Extreme values may be refused, so a wrong
// command, flag, route or query parameter would otherwise pass without testing anything.
func (c *limitHarness) checkTemplates(t *testing.T) {
	m := &extremeGenerator{newGeneratorFor(rand.New(rand.NewPCG(1, 3)), nil)}
	c.startWith(t, c.pruneRejected(t, m.config(0)))
	defer c.stop()
	ordinary := strings.NewReplacer("%N", "100", "%D", "60s")
	missingObject := regexp.MustCompile(`change 100 not found|UpstreamServerNotFound`) // the number 100 names nothing
	for _, template := range extremeCommands() {
		if out, ok := c.control(t, ordinary.Replace(template)); !ok && !missingObject.Match(out) {
			t.Errorf("weir %s: %s", template, out)
		}
	}
	for _, template := range extremeAPICalls() {
		if status, body := c.callAPI(t, ordinary.Replace(template)); !strings.HasPrefix(status, "2") && !missingObject.MatchString(body) {
			t.Errorf("%s: %s %s", template, status, body)
		}
		for _, param := range regexp.MustCompile(`[?&]\w+=`).FindAllString(template, -1) {
			call := ordinary.Replace(strings.Replace(template, param, param+"x", 1))
			if status, _ := c.callAPI(t, call); !strings.HasPrefix(status, "400") {
				t.Errorf("%s: %s, so the parameter is ignored", call, status)
			}
		}
	}
}

// changeAtRuntime runs commands and API calls with extreme arguments.
func (c *limitHarness) changeAtRuntime(t *testing.T, m *extremeGenerator) {
	t.Helper()
	for range 6 {
		c.control(t, m.expand(pick(m.Rand, extremeCommands())))
	}
	for _, template := range extremeAPICalls() {
		c.callAPI(t, m.expand(template))
	}
	c.callAPI(t, "POST 9/http/keyvals/pairs "+strings.Repeat(`{"a":[`, 9000))
}

// checkAlive fails the test unless weir still answers on its control socket and has logged no panic.
func (c *limitHarness) checkAlive(t *testing.T) {
	t.Helper()
	c.checkLogForPanic(t)
	if _, ok := c.control(t, "upstream history"); !ok {
		c.checkLogForPanic(t)
		t.Fatal("weir does not answer")
	}
}
