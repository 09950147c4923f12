// Package docrunner executes the pages of docs/ on test machines.
package docrunner

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// A Machine is a container or a virtual machine.
type Machine interface {
	// Output runs a bash script as root, in root's home directory, and returns its standard output and standard error.
	Output(script string) (string, error)
	IsOn() bool
	// Reboot waits for a machine that is already rebooting, until it runs again.
	Reboot()
}

// A Runner executes a page of docs/ on test machines, as a reader would:
//
//   - The last sentence before a block that names machines selects where it runs: by their names in backticks, "each node",
//     or "any other node" than those that are off. Without such a sentence, the previous block's machines are used.
//     They run in parallel unless the text says "one at a time".
//   - An sh block is run there. A following block without a language is its expected output once everything has settled;
//     it may end with a line "…".
//   - Any other block, and a script that begins with #!, is written to the file named in backticks in the preceding text.
//     A server block without an http block is added to the existing one.
//   - An example of a join token stands for the machine's own, of those that the first node has just printed.
type Runner[M Machine] struct {
	T        *testing.T
	Machines map[string]M
	Nodes    []string                          // the machines that "each node" means
	Adapt    func(machine, text string) string // if set, replaces the page's example values with real ones
	Timeout  time.Duration                     // how long the expected output may take to appear

	lastOutput sync.Map // by machine
}

// New returns a Runner without machines.
func New[M Machine](t *testing.T, nodes ...string) *Runner[M] {
	return &Runner[M]{T: t, Machines: map[string]M{}, Nodes: nodes, Timeout: harness.Timeout}
}

// LastOutput returns the output of the last sh block on a machine for which the page shows none.
func (r *Runner[M]) LastOutput(machine string) string {
	value, _ := r.lastOutput.Load(machine)
	out, _ := value.(string)
	return out
}

// RunSection executes all blocks under a heading.
func (r *Runner[M]) RunSection(page, heading string) {
	r.T.Helper()
	var on []string
	for _, b := range harness.CodeBlocks(r.T, page, heading) {
		if named := r.namedMachines(b.Before); len(named) > 0 {
			on = named
		}
		if len(on) == 0 {
			r.T.Fatalf("%s: no machine is named before: %s", page, b.Text)
		}
		var working sync.WaitGroup
		for _, name := range on {
			if strings.Contains(b.Before, "one at a time") {
				working.Wait()
			}
			working.Go(func() {
				if b.Language == "sh" && !strings.HasPrefix(b.Text, "#!") {
					r.runCommands(name, b)
				} else {
					r.writeFile(name, b)
				}
			})
		}
		working.Wait()
		if r.T.Failed() {
			r.T.FailNow()
		}
	}
}

// namedMachines returns the machines in the last sentence that names any.
func (r *Runner[M]) namedMachines(text string) (names []string) {
	for sentence := range strings.SplitSeq(text, ". ") {
		switch sentence := strings.ToLower(sentence); {
		case strings.Contains(sentence, "each node"):
			names = r.Nodes
			continue
		case strings.Contains(sentence, "any other node"):
			names = []string{r.anyRunningNode()}
			continue
		}
		var here []string
		for _, m := range regexp.MustCompile("`([a-z0-9]+)`").FindAllStringSubmatch(sentence, -1) {
			if _, exists := r.Machines[m[1]]; exists && !slices.Contains(here, m[1]) {
				here = append(here, m[1])
			}
		}
		if len(here) > 0 {
			names = here
		}
	}
	return names
}

func (r *Runner[M]) anyRunningNode() string {
	return r.Nodes[slices.IndexFunc(r.Nodes, func(name string) bool { return r.Machines[name].IsOn() })]
}

// writeFile writes a block to the file that its text names.
func (r *Runner[M]) writeFile(machine string, b harness.CodeBlock) {
	r.T.Helper()
	path := regexp.MustCompile("`(/[^`]+)`").FindAllStringSubmatch(b.Before, -1)
	if len(path) == 0 {
		r.T.Errorf("no file is named before: %s", b.Text)
		return
	}
	name := path[len(path)-1][1]
	mode := "644"
	if strings.HasPrefix(b.Text, "#!") {
		mode = "755"
	}
	m := r.Machines[machine]
	text := r.blockText(machine, b)
	if strings.HasPrefix(text, "server {") {
		former, err := m.Output("cat " + quote(name))
		if err != nil {
			r.T.Errorf("%s: %v: %s", machine, err, former)
		}
		text = strings.TrimSuffix(strings.TrimSpace(former), "}") + text + "}\n"
	}
	if out, err := m.Output(fmt.Sprintf("printf %%s %s >%s && chmod %s %[2]s", quote(text), quote(name), mode)); err != nil {
		r.T.Errorf("%s: writing %s: %v: %s", machine, name, err, out)
	}
}

// quote returns text as one word of a shell command.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// blockText returns the text of a block with the real values for a machine.
func (r *Runner[M]) blockText(machine string, b harness.CodeBlock) string {
	text := regexp.MustCompile(`weir2-\w+…`).ReplaceAllStringFunc(b.Text, func(string) string {
		return strings.Fields(r.LastOutput(r.Nodes[0]))[slices.Index(r.Nodes, machine)-1]
	})
	if r.Adapt == nil {
		return text
	}
	return r.Adapt(machine, text)
}

// runCommands runs an sh block, allowing some time for the documented output to appear.
func (r *Runner[M]) runCommands(machine string, b harness.CodeBlock) {
	r.T.Helper()
	m := r.Machines[machine]
	text := r.blockText(machine, b)
	startTime := time.Now()
	defer func() { r.T.Logf("%s, %v: %s", machine, time.Since(startTime).Round(time.Millisecond), b.Text) }()
	if strings.HasSuffix(strings.TrimSpace(text), "reboot") {
		out, _ := m.Output("set -e\n" + text) // the machine may shut down mid-command
		r.T.Logf("%s", out)
		m.Reboot()
		return
	}
	if b.WantOutput == "" {
		out, err := m.Output("set -e\n" + text)
		if err != nil {
			r.T.Errorf("%s: %s: %v: %s", machine, text, err, out)
		} else if len(out) > 0 {
			r.T.Logf("%s", out)
		}
		r.lastOutput.Store(machine, out)
		return
	}
	want, more := strings.CutSuffix(strings.TrimSpace(b.WantOutput), "\n…")
	out := ""
	deadline := time.Now().Add(r.Timeout)
	for got := ""; got != normalizeOutput(want) && !(more && strings.HasPrefix(got, normalizeOutput(want))); got = normalizeOutput(out) {
		if time.Now().After(deadline) {
			r.T.Errorf("the page shows:\n%s\nand there is:\n%s\nor, in short:\n%s\n%s", b.WantOutput, out, normalizeOutput(want), normalizeOutput(out))
			return
		}
		said, err := m.Output("exec 2>/dev/null\n" + text)
		out = said
		if len(said) == 0 && err != nil {
			out = err.Error()
		}
	}
}
