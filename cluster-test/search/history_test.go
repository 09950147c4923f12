package search

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// history is a cluster and what happens to it. As text, it has one line for the cluster and one for each step:
//
//	cluster nodes=5 entry=cloud
//	break backends dead holder
//	wait 20s
type history struct {
	cluster settings
	steps   []step
}

// step is the name of an operation, followed by its arguments.
type step []string

func (s step) String() string { return strings.Join(s, " ") }

// settings holds the properties of a cluster that differ from their defaults.
type settings map[string]string

// settingValues lists the values of each setting. The first is the default, and a repeated one is drawn more often.
var settingValues = map[string]choices{
	"nodes":      {"3", "3", "3", "3", "3", "3", "3", "1", "2", "2", "4", "4", "5", "5", "5", "6", "7", "8", "9"},
	"localities": {"1", "2", "3"},
	"entry":      {"arp", "arp", "cloud", "cloud", "dns", "ready"}, // how clients find a node; see clients_test.go
	"addresses":  {"1", "1", "2", "3"},
	"prefer":     {"off", "off", "on"},
	"sticky":     {"cookie", "learn", "route", "hash"},
	"discovery":  {"static", "srv", "srv", "host"},
	"checks":     {"off", "on"},
	"sync":       {"off", "on"},
	"config":     {"local", "shared"},
}

func (s settings) get(name string) string {
	if value, ok := s[name]; ok {
		return value
	}
	return settingValues[name][0]
}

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

func parseHistory(text string) (history, error) {
	h := history{cluster: settings{}}
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		line, _, _ = strings.Cut(line, "#")
		switch words := strings.Fields(line); {
		case len(words) == 0:
		case words[0] == "cluster":
			for _, word := range words[1:] {
				name, value, _ := strings.Cut(word, "=")
				if !slices.Contains(settingValues[name], value) {
					return h, fmt.Errorf("unknown setting %q", word)
				}
				h.cluster[name] = value
			}
		default:
			op, known := operations()[words[0]]
			if !known || !slices.EqualFunc(op.parameters, words[1:], slices.Contains) {
				return h, fmt.Errorf("invalid step %q", step(words))
			}
			h.steps = append(h.steps, words)
		}
	}
	return h, nil
}

// drawHistory returns the history of a seed. Each history uses only a few operations, so that one often happens several times.
func drawHistory(seed uint64) history {
	random := rand.New(rand.NewPCG(seed, 0))
	h := history{cluster: settings{}}
	for _, name := range slices.Sorted(maps.Keys(settingValues)) {
		if value := settingValues[name].draw(random); value != h.cluster.get(name) {
			h.cluster[name] = value
		}
	}
	registered := operations()
	var all, used choices
	for _, name := range slices.Sorted(maps.Keys(registered)) {
		all = append(all, slices.Repeat(choices{name}, registered[name].weight)...)
	}
	for range 2 + random.IntN(6) {
		used = append(used, all.draw(random))
	}
	for range 3 + random.IntN(6) {
		name := used.draw(random)
		h.steps = append(h.steps, registered[name].draw(name, random))
		if random.IntN(4) > 0 {
			h.steps = append(h.steps, registered["wait"].draw("wait", random))
		}
	}
	return h
}

func FuzzHistoryText(f *testing.F) {
	for seed := range uint64(20) {
		text := drawHistory(seed).String()
		if h, err := parseHistory(text); err != nil || h.String() != drawHistory(seed).String() {
			f.Fatalf("seed %d: %v; parsed\n%s\nas\n%s", seed, err, text, h)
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
