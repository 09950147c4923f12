package search

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// history is a cluster and what happens to it. As text, it has one line for the cluster and one for each step:
//
//	cluster nodes=5 entry=cloud
//	break backends dead holder
//	wait 20s
//	interrupt 1ms stop power-off leader
//	set-key standby
//
// A line with "interrupt" names a fault that strikes that long after the next step has begun.
type history struct {
	cluster settings
	steps   []step
}

// step is the name of an operation, followed by its arguments.
type step []string

func (s step) String() string { return strings.Join(s, " ") }

const interrupt = "interrupt"

// strikes are the operations that can interrupt another.
var strikes = choices{"stop", "restart", "restart", "break", "break", "fail-backends", "stop-witness"}

func (s step) isValid() bool {
	if s[0] != interrupt {
		op, known := operations()[s[0]]
		return known && slices.EqualFunc(op.parameters, s[1:], slices.Contains)
	}
	if len(s) < 3 || !slices.Contains(strikes, s[2]) {
		return false
	}
	delay, err := time.ParseDuration(s[1])
	return err == nil && delay >= 0 && s[2:].isValid()
}

// settings holds the properties of a cluster that differ from their defaults.
type settings map[string]string

// settingValues lists the values of each setting. The first is the default, and a repeated one is drawn more often.
var settingValues = map[string]choices{
	"nodes":      slices.Concat(slices.Repeat(words("3 3 3 3 3 3 3 2 2 2 2 4 5"), 3), words("1 1 6 7 8 9")),
	"networks":   {"2", "1"}, // with two, the clients and the gateway have one of their own
	"localities": {"1", "2", "3"},
	"entry":      {"arp", "arp", "cloud", "cloud", "dns", "ready"}, // how clients find a node; see clients_test.go
	"addresses":  {"1", "1", "2", "3"},
	"prefer":     {"off", "off", "on"},
	"sticky":     {"cookie", "cookie", "learn", "learn", "learn", "route", "hash"},
	"sessions":   {"long", "short"},
	"discovery":  {"static", "srv", "srv", "host"},
	"removed":    {"drop", "drain"}, // what becomes of a server that leaves the DNS
	"checks":     {"off", "on"},
	"options":    {"none", "none", "none", "none", "none", "none", "all", "no-hold"}, // see usesDefaults
	"shared":     {"off", "off", "on"},                                               // a second upstream has the same servers; see activeusers_test.go
	"sync":       {"off", "off", "off", "off", "on"},
	"config":     {"local", "local", "shared"},
	"upstreams":  {"1", "1", "1", "3"},         // see minor_test.go
	"downloads":  {"off", "off", "off", "on"},  // they delay drains and shutdowns
	"uploads":    {"off", "off", "10s", "45s"}, // how long they and the other long connections last, with entry=arp
	"distribute": {"off", "off", "on"},         // with entry=arp
	"witness":    {"off", "off", "on"},         // a further machine only votes, unless there is one node; see witness_test.go
	"canary":     {"off", "off", "off", "off", "off", "off", "off", "on"},
	"cache":      {"off", "off", "off", "off", "off", "off", "off", "on"},
}

func (s settings) get(name string) string {
	if value, ok := s[name]; ok {
		return value
	}
	return settingValues[name][0]
}

func (s settings) is(name, value string) bool { return s.get(name) == value }

func (s settings) number(name string) int {
	n, _ := strconv.Atoi(s.get(name)) // it is one of settingValues
	return n
}

func (h history) String() string {
	text := "cluster"
	for _, name := range slices.Sorted(maps.Keys(h.cluster)) {
		text += " " + name + "=" + h.cluster[name]
	}
	for _, s := range h.steps {
		text += "\n" + s.String()
	}
	return text + "\n"
}

func (h history) replay() stepSource {
	return func(_ *run, yield func(step)) {
		for _, s := range h.steps {
			yield(s)
		}
	}
}

func parseHistory(text string) (history, error) {
	h := history{cluster: settings{}}
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		line, _, _ = strings.Cut(line, "#")
		switch fields := strings.Fields(line); {
		case len(fields) == 0:
		case fields[0] == "cluster":
			for _, word := range fields[1:] {
				name, value, _ := strings.Cut(word, "=")
				if !slices.Contains(settingValues[name], value) {
					return h, fmt.Errorf("unknown setting %q", word)
				}
				h.cluster[name] = value
			}
		case !step(fields).isValid():
			return h, fmt.Errorf("invalid step %q", step(fields))
		default:
			h.steps = append(h.steps, fields)
		}
	}
	return h, nil
}

func FuzzHistoryText(f *testing.F) {
	for i, name := range slices.Sorted(maps.Keys(operations())) {
		d := newDrawer(uint64(i))
		interruption := append(step{interrupt, duringWrite.draw(d.random)}, d.drawStep(strikes.draw(d.random))...)
		text := history{cluster: d.drawCluster(), steps: []step{interruption, d.drawStep(name)}}.String()
		if h, err := parseHistory(text); err != nil || h.String() != text {
			f.Fatalf("%v; parsed\n%s\nas\n%s", err, text, h)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		h, err := parseHistory(text)
		if err != nil {
			return
		}
		if again, err := parseHistory(h.String()); err != nil || again.String() != h.String() {
			t.Errorf("%v; parsed\n%s\nas\n%s", err, h, again)
		}
	})
}
