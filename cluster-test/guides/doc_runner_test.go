package guides

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
)

// A docRunner executes a page of docs/ on test machines, as a reader would:
//
//   - The last sentence before a block that names machines selects where it runs: by their names in backticks, "each node",
//     or "any other node" than those that are off. Without such a sentence, the previous block's machines are used.
//     They run in parallel unless the text says "one at a time".
//   - An sh block is run there. A following block without a language is its expected output once everything has settled;
//     it may end with a line "…".
//   - Any other block, and a script that begins with #!, is written to the file named in backticks in the preceding text.
//     A server block without an http block is added to the existing one.
type docRunner struct {
	t        *testing.T
	machines map[string]*network.Machine
	client   *network.Host
	nodes    []string                          // the machines that "each node" means
	adapt    func(machine, text string) string // replaces the page's example values with real ones

	lastOutput map[string]*atomic.Pointer[string] // output of the last sh block, for the machines that have an entry
}

// runSection executes all blocks under a heading.
func (f *docRunner) runSection(page, heading string) {
	f.t.Helper()
	var on []string
	for _, b := range harness.CodeBlocks(f.t, page, heading) {
		if named := f.namedMachines(b.Before); len(named) > 0 {
			on = named
		}
		if len(on) == 0 {
			f.t.Fatalf("%s: no machine is named before: %s", page, b.Text)
		}
		var working sync.WaitGroup
		for _, name := range on {
			if strings.Contains(b.Before, "one at a time") {
				working.Wait()
			}
			working.Go(func() {
				if b.Language == "sh" && !strings.HasPrefix(b.Text, "#!") {
					f.runCommands(name, b)
				} else {
					f.writeFile(name, b)
				}
			})
		}
		working.Wait()
		if f.t.Failed() {
			f.t.FailNow()
		}
	}
}

// namedMachines returns the machines in the last sentence that names any.
func (f *docRunner) namedMachines(text string) (names []string) {
	for sentence := range strings.SplitSeq(text, ". ") {
		switch sentence := strings.ToLower(sentence); {
		case strings.Contains(sentence, "each node"):
			names = f.nodes
			continue
		case strings.Contains(sentence, "any other node"):
			names = []string{f.anyRunningNode()}
			continue
		}
		var here []string
		for _, m := range regexp.MustCompile("`([a-z0-9]+)`").FindAllStringSubmatch(sentence, -1) {
			if f.machines[m[1]] != nil && !slices.Contains(here, m[1]) {
				here = append(here, m[1])
			}
		}
		if len(here) > 0 {
			names = here
		}
	}
	return names
}

func (f *docRunner) anyRunningNode() string {
	return f.nodes[slices.IndexFunc(f.nodes, func(name string) bool { return f.machines[name].IsOn() })]
}

// writeFile writes a block to the file that its text names.
func (f *docRunner) writeFile(machine string, b harness.CodeBlock) {
	f.t.Helper()
	path := regexp.MustCompile("`(/[^`]+)`").FindAllStringSubmatch(b.Before, -1)
	if len(path) == 0 {
		f.t.Errorf("no file is named before: %s", b.Text)
		return
	}
	name := path[len(path)-1][1]
	mode := os.FileMode(0o644)
	if strings.HasPrefix(b.Text, "#!") {
		mode = 0o755
	}
	file := f.machines[machine].Path(name)
	text := f.adapt(machine, b.Text)
	if strings.HasPrefix(text, "server {") {
		former, err := os.ReadFile(file)
		if err != nil {
			f.t.Error(err)
		}
		text = strings.TrimSuffix(strings.TrimSpace(string(former)), "}") + text + "}\n"
	}
	if err := os.WriteFile(file, []byte(text), mode); err != nil {
		f.t.Error(err)
	}
	os.Chmod(file, mode) //nolint:errcheck // it is ours
}

// runCommands runs an sh block, allowing some time for the documented output to appear.
func (f *docRunner) runCommands(machine string, b harness.CodeBlock) {
	f.t.Helper()
	m := f.machines[machine]
	text := f.adapt(machine, b.Text)
	startTime := time.Now()
	defer func() { f.t.Logf("%s, %v: %s", machine, time.Since(startTime).Round(time.Millisecond), b.Text) }()
	if strings.HasSuffix(strings.TrimSpace(text), "reboot") {
		out, _ := m.Shell("set -e\n" + text).CombinedOutput() // the machine may shut down mid-command
		f.t.Logf("%s", out)
		m.Reboot()
		return
	}
	if b.WantOutput == "" {
		out, err := m.Shell("set -e\n" + text).CombinedOutput()
		if err != nil {
			f.t.Errorf("%s: %s: %v: %s", machine, text, err, out)
		} else if len(out) > 0 {
			f.t.Logf("%s", out)
		}
		if last := f.lastOutput[machine]; last != nil {
			last.Store(new(string(out)))
		}
		return
	}
	want, more := strings.CutSuffix(strings.TrimSpace(b.WantOutput), "\n…")
	out := ""
	deadline := time.Now().Add(harness.Timeout)
	for got := ""; got != normalizeOutput(want) && !(more && strings.HasPrefix(got, normalizeOutput(want))); got = normalizeOutput(out) {
		if time.Now().After(deadline) {
			f.t.Errorf("the page shows:\n%s\nand there is:\n%s\nor, in short:\n%s\n%s", b.WantOutput, out, normalizeOutput(want), normalizeOutput(out))
			return
		}
		said, err := m.Shell(text).Output()
		out = string(said)
		if len(said) == 0 && err != nil {
			out = err.Error()
		}
	}
}

// volatilePatterns match what may differ between equivalent outputs: times, counters, IDs, the leader and the node's
// name.
var volatilePatterns = []struct {
	pattern *regexp.Regexp
	by      string
}{
	{regexp.MustCompile(`\b[0-9a-f]{32}\b`), "ID"},
	{regexp.MustCompile(`\b[0-9]{4}-[0-9]{2}-[0-9]{2}( [0-9:]{8})?\b`), "TIME"},
	{regexp.MustCompile(`\b([0-9]+[hms])+\b`), "TIME"},
	{regexp.MustCompile(`\b(leader|follower|voter)\b`), "ROLE"},
	{regexp.MustCompile(`\blb[0-9]\b`), "NODE"},
	{regexp.MustCompile(` +(192\.168\.33\.20|-)$`), " HOLDS"},
	{regexp.MustCompile(` ID +(?:192\.168\.33\.20|-) +(- +[0-9.]+) +\S{2,}$`), " ID HOLDS $1 BUILD"},
	{regexp.MustCompile(`; certificates: .*`), ""},
	{regexp.MustCompile(`; the quorum tolerates .*`), ""}, // new nodes vote only after ten seconds
	{regexp.MustCompile(`(^| )[0-9]+\b`), " N"},
	{regexp.MustCompile(` +`), " "},
}

// normalizeOutput removes the volatile parts of a command's output.
func normalizeOutput(text string) string {
	var lines []string
	for line := range strings.Lines(strings.TrimSpace(text)) {
		line = strings.TrimRight(line, " \n")
		for _, v := range volatilePatterns {
			line = v.pattern.ReplaceAllString(line, v.by)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}
