package aging

import (
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// item is something that is measured.
type item struct {
	kind kind
	name string
}

type kind string

const (
	heapObjects  kind = "heap objects" // by allocation site
	heapBytes    kind = "heap bytes"
	goroutines   kind = "goroutines"
	stateEntries kind = "entries of the replicated state"
	stateBytes   kind = "bytes of the replicated state"
	fileBytes    kind = "bytes of the file"
	outputBytes  kind = "bytes of the output of"
	outputLines  kind = "lines of the output of"
)

// sizes holds the heap and the goroutines of all nodes together, and otherwise the largest value of any node.
type sizes map[item]int64

func (s sizes) raise(k kind, name string, n int) { s[item{k, name}] = max(s[item{k, name}], int64(n)) }

// measure returns the least of several samples, which leaves out the work in progress.
func (s *site) measure(p plan, filePeaks sizes) sizes {
	least := sample(p)
	for range 2 {
		time.Sleep(2300 * time.Millisecond) // simulated; out of step with periodic work
		next := sample(p)
		for at := range least {
			least[at] = min(least[at], next[at])
		}
	}
	for _, n := range s.lasting {
		s.measureState(n, least)
		measureOutput(n, least)
	}
	maps.Copy(least, filePeaks)
	return least
}

func sample(p plan) sizes {
	found := sizes{}
	if p.profilesHeap {
		measureHeap(found)
	}
	for _, r := range readProfile(runtime.GoroutineProfile) {
		if site := siteOf(r.Stack()); site != "" {
			found[item{goroutines, site}]++
		}
	}
	return found
}

func measureHeap(into sizes) {
	runtime.GC() // twice, to empty each sync.Pool
	runtime.GC()
	for _, r := range readProfile(func(list []runtime.MemProfileRecord) (int, bool) { return runtime.MemProfile(list, false) }) {
		if r.InUseObjects() == 0 {
			continue
		}
		if site := siteOf(r.Stack()); site != "" {
			into[item{heapObjects, site}] += r.InUseObjects()
			into[item{heapBytes, site}] += r.InUseBytes()
		}
	}
}

func readProfile[Record any](read func([]Record) (n int, ok bool)) []Record {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 0
	var list []Record
	for {
		n, ok := read(list)
		if ok {
			return list[:n]
		}
		list = make([]Record, n+100)
	}
}

const modulePrefix = "github.com/weir-lb/weir/"

var (
	simulatorFunction = regexp.MustCompile(`^` + modulePrefix + `(cluster-test/|internal/testing/|discovery/dnstest)|^testing\.|miekg/dns\.\(\*Server\)`)
	// runtimeCache matches what the runtime keeps for the most goroutines, threads and timers that have ever existed at once.
	runtimeCache = regexp.MustCompile(`^runtime\.(malg|allocm|allgadd|acquireSudog|\(\*timers\))`)
	// helperFunction matches code whose callers say more than it does.
	helperFunction = regexp.MustCompile(`^` + modulePrefix + `internal/(task|tick|jsonrename)\.`)
)

// siteOf names a stack by its innermost functions in weir or, if it has none, by its outermost one. It returns "" for those of the simulator.
func siteOf(stack []uintptr) string {
	const depth = 3
	var names []string
	var outermost string
	for frames, more := runtime.CallersFrames(stack), true; more && len(names) < depth; {
		var frame runtime.Frame
		frame, more = frames.Next()
		name := frame.Function
		switch {
		case simulatorFunction.MatchString(name), runtimeCache.MatchString(name):
			return strings.Join(names, " < ")
		case helperFunction.MatchString(name), strings.HasPrefix(name, "runtime."):
		case strings.HasPrefix(name, modulePrefix):
			names = append(names, strings.TrimPrefix(name, modulePrefix))
		default:
			outermost = name
		}
	}
	if names == nil {
		return outermost
	}
	return strings.Join(names, " < ")
}

func (s *site) measureState(n *nodetest.Node, into sizes) {
	saved, _, err := consensus.ReadLastGoodState(n.Disk.Dir)
	s.Must(err)
	counts := map[string]int{}
	saved.EachDNSAnswer(func(state.DNSAnswer) { counts["DNS answers"]++ })
	saved.EachUpstream(func(_ config.UpstreamKey, e state.UpstreamEdits) {
		counts["runtime changes"] += 1 + len(e.ChangedServerIDs())
	})
	saved.EachNode(func(_ state.NodeID, node state.Node) {
		if node.Removed {
			counts["removed nodes"]++
		} else {
			counts["nodes"]++
		}
	})
	documentBytes := map[string]int{}
	for key, doc := range saved.Documents("") {
		prefix, _, _ := strings.Cut(key, "/")
		counts["documents "+prefix]++
		documentBytes["documents "+prefix] += len(doc.Data)
	}
	for name, count := range counts {
		into.raise(stateEntries, name, count)
	}
	for name, size := range documentBytes {
		into.raise(stateBytes, name, size)
	}
}

// keyList matches the keys of a ring in JSON. Retired sticky keys are kept for longer than any run.
var keyList = regexp.MustCompile(`"keys": \[[^]]*\]`)

func measureOutput(n *nodetest.Node, into sizes) {
	outputs := map[string]string{"/metrics": n.Get("/metrics")}
	for _, command := range []string{"status", "status -o json", "cluster status", "cluster status -o json", "upstream list", "upstream list -o json"} {
		_, output := n.Run(strings.Fields(command)...)
		outputs["weir "+command] = keyList.ReplaceAllString(output, "")
	}
	for name, text := range outputs {
		into.raise(outputBytes, name, len(text))
		into.raise(outputLines, name, strings.Count(text, "\n"))
	}
}

var numberInName = regexp.MustCompile(`[0-9a-f]{8,}|\d+`)

// recordFilePeaks raises peaks to the sizes of the files in the data directories. A journal shrinks whenever it is rewritten, so only
// its peaks can be compared. Files whose names differ only in numbers count as one, and an empty file counts as a disk block.
func (s *site) recordFilePeaks(peaks sizes) {
	const blockSize = 512
	for _, n := range s.lasting {
		total := map[string]int{}
		_ = filepath.WalkDir(n.Disk.Dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return nil // a file may vanish at any time
			}
			name := strings.TrimPrefix(path, n.Disk.Dir+"/")
			if info, err := entry.Info(); err == nil {
				total[numberInName.ReplaceAllString(name, "N")] += max(int(info.Size()), blockSize)
			}
			return nil
		})
		for name, size := range total {
			peaks.raise(fileBytes, name, size)
		}
	}
}
