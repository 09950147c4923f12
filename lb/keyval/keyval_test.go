package keyval

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
)

func open(t *testing.T, s *Set, conf *config.KeyvalZone) *Zone {
	t.Helper()
	if conf.Size == 0 {
		conf.Size = 1 << 20
	}
	zones, err := s.Open([]*config.KeyvalZone{conf}, false)
	if err != nil {
		t.Fatal(err)
	}
	s.Use(zones)
	return zones[conf.Name]
}

func add(t *testing.T, z *Zone, words ...string) {
	t.Helper()
	for i := 0; i < len(words); i += 2 {
		if err := z.Apply(Change{Pairs: []Pair{{Key: words[i], Value: words[i+1], Until: z.ExpiryAfter(0)}}}); err != nil {
			t.Fatalf("%s: %v", words[i], err)
		}
	}
}

func (z *Zone) value(key string) string {
	if p := z.store.find([]byte(key)); p != nil {
		return string(p.value)
	}
	return "-"
}

// TestTypes checks which entry a key matches for each zone type.
func TestTypes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind  config.KeyvalType
		pairs string
		finds string // key=value, or "-" for no match
	}{
		{config.KeyvalString, "a 1 ab 2", "a=1 ab=2 abc=- A=- =-"},
		{config.KeyvalPrefix, "a 1 abc 2 /img/ 3", "a=1 ab=1 abcd=2 b=- =- /img/x=3 /img=-"},
		{config.KeyvalIP, "10.0.0.0/8 net 10.1.0.0/16 inner 10.1.2.3 host 2001:db8::/32 six 0.0.0.0/0 all4",
			"10.9.9.9=net 10.1.9.9=inner 10.1.2.3=host 8.8.8.8=all4 2001:db8::1=six 2001:db9::1=- ::ffff:10.1.2.3=host x=- =-"},
		{config.KeyvalIP, "::/0 all6 2001:DB8:0::1 host6", "1.2.3.4=- ::1=all6 2001:db8::1=host6"},
	} {
		z := open(t, &Set{}, &config.KeyvalZone{Name: "one", Type: c.kind})
		add(t, z, strings.Fields(c.pairs)...)
		for _, want := range strings.Fields(c.finds) {
			key, value, _ := strings.Cut(want, "=")
			if got := z.value(key); got != value {
				t.Errorf("%s: %q gives %s, not %s", c.pairs, key, got, value)
			}
		}
	}
}

// TestRejectedChanges checks that a rejected change leaves the zone unchanged.
func TestRejectedChanges(t *testing.T) {
	t.Parallel()
	z := open(t, &Set{}, &config.KeyvalZone{Name: "one", Size: 1000})
	a, b := Pair{Key: "a", Value: "1"}, Pair{Key: "b", Value: "2"}
	for i, c := range []struct {
		change Change
		want   error
	}{
		{Change{Op: Edit, Pairs: []Pair{a}}, ErrNotFound},
		{Change{Op: Drop, Pairs: []Pair{a}}, ErrNotFound},
		{Change{Op: Add, Pairs: []Pair{a, b}}, nil},
		{Change{Op: Add, Pairs: []Pair{a}}, ErrExists},
		{Change{Op: Add, Pairs: []Pair{{Key: "c"}, {Key: "d"}}}, ErrMultipleKeys},
		{Change{Op: Add, Pairs: []Pair{{Key: "c", Value: strings.Repeat("x", 700)}}}, ErrFull},
		{Change{Op: Edit, Pairs: []Pair{{Key: "a", Value: strings.Repeat("x", 800)}}}, ErrFull},
		{Change{Op: Add, Pairs: []Pair{{}}}, ErrInvalidKey},
		{Change{Op: Clear}, nil},
		{Change{Op: Add, Pairs: []Pair{{Key: "c", Value: strings.Repeat("x", 700)}}}, nil},
	} {
		if err := z.Apply(c.change); !errors.Is(err, c.want) {
			t.Errorf("%d: %v, want %v", i, err, c.want)
		}
	}
	if got := z.All(); len(got) != 1 || got[0].Key != "c" || z.store.size != got[0].size() {
		t.Errorf("%v, %d bytes", got, z.store.size)
	}
	z = open(t, &Set{}, &config.KeyvalZone{Name: "one", Type: config.KeyvalIP})
	add(t, z, "10.0.0.1/8", "net")
	if err := z.Apply(Change{Pairs: []Pair{{Key: "10.0.0.0/8"}}}); !errors.Is(err, ErrExists) {
		t.Errorf("the same network twice: %v", err)
	}
	if err := z.Apply(Change{Pairs: []Pair{{Key: "here"}}}); !errors.Is(err, ErrInvalidKey) {
		t.Errorf("no address: %v", err)
	}
}

// TestTimeout checks that an expired entry disappears and frees its space.
func TestTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := open(t, &Set{}, &config.KeyvalZone{Name: "one", Size: 2 * (entryOverhead + 2), Timeout: time.Minute})
		add(t, z, "a", "1")
		if err := z.Apply(Change{Pairs: []Pair{{Key: "b", Value: "2", Until: z.ExpiryAfter(time.Hour)}}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if z.value("a") != "-" || z.value("b") != "2" || len(z.All()) != 1 {
			t.Errorf("after a minute: %v", z.All())
		}
		add(t, z, "a", "3")
		if z.value("a") != "3" {
			t.Error("the place of what expired is not free")
		}
	})
}

// TestStateFile checks that entries survive a restart, including those written concurrently.
func TestStateFile(t *testing.T) {
	t.Parallel()
	conf := &config.KeyvalZone{Name: "one", State: filepath.Join(t.TempDir(), "one.json"), Timeout: time.Hour}
	z := open(t, &Set{}, conf)
	var all sync.WaitGroup
	for i := range 50 {
		all.Go(func() { add(t, z, fmt.Sprintf("k%d \"\n", i), "<v>") })
	}
	all.Wait()
	again := open(t, &Set{}, conf)
	if got := again.All(); len(got) != 50 || got[0] != z.All()[0] {
		t.Errorf("%d pairs: %v", len(got), got)
	}
	if err := os.WriteFile(conf.State, []byte(`{"plain": "text"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := open(t, &Set{}, conf).value("plain"); got != "text" {
		t.Errorf("a value by itself: %s", got)
	}
	for _, bad := range []string{`[]`, `{"a":1}`, `{"a":"b",}`} {
		if err := os.WriteFile(conf.State, []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := new(Set).Open([]*config.KeyvalZone{conf}, false); err == nil || !strings.Contains(err.Error(), conf.State) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// TestReload checks that entries survive a reload and follow the new zone type, and that replicated entries are
// separate.
func TestReload(t *testing.T) {
	t.Parallel()
	var s Set
	z := open(t, &s, &config.KeyvalZone{Name: "one"})
	add(t, z, "10.0.0.0/8", "net", "x", "y")
	s.ApplyCommitted("one", "10.1.0.0/16", &Pair{Key: "10.1.0.0/16", Value: "shared"})
	if got := open(t, &s, &config.KeyvalZone{Name: "one", Type: config.KeyvalIP}); got.value("10.1.2.3") != "net" || len(got.All()) != 1 {
		t.Errorf("by another type: %v", got.All())
	}
	zones, err := s.Open([]*config.KeyvalZone{{Name: "one", Type: config.KeyvalIP, Sync: true}}, true)
	if err != nil {
		t.Fatal(err)
	}
	s.Use(zones)
	if got := zones["one"].value("10.1.2.3"); got != "shared" || !zones["one"].Shared {
		t.Errorf("of all nodes: %s", got)
	}
	s.ApplyCommitted("one", "10.1.0.0/16", nil)
	if got := zones["one"].value("10.1.2.3"); got != "-" {
		t.Errorf("taken out: %s", got)
	}
}

// TestCommitDuringPrepare checks that entries committed between Open and Use, as during startup, become active with the
// configuration.
func TestCommitDuringPrepare(t *testing.T) {
	t.Parallel()
	var s Set
	for i, kind := range []config.KeyvalType{config.KeyvalString, config.KeyvalPrefix, config.KeyvalPrefix} {
		zones, err := s.Open([]*config.KeyvalZone{{Name: "one", Type: kind, Sync: true}}, true)
		if err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprint(i)
		s.ApplyCommitted("one", fmt.Sprint(i-1), nil)
		s.ApplyCommitted("one", key, &Pair{Key: key, Value: "new"})
		s.Use(zones)
		if got := zones["one"].All(); len(got) != 1 || got[0].Key != key {
			t.Errorf("configuration %d: %v", i, got)
		}
	}
}

// TestNoAllocation checks that a lookup does not allocate.
func TestNoAllocation(t *testing.T) {
	for kind, key := range map[config.KeyvalType]string{config.KeyvalString: "10.0.0.0/8", config.KeyvalPrefix: "10.0.0.0/8/x", config.KeyvalIP: "10.1.2.3"} {
		z := open(t, &Set{}, &config.KeyvalZone{Name: "one", Type: kind})
		add(t, z, "10.0.0.0/8", "net", "10.1.0.0/16", "other", "2001:db8::/32", "six")
		text := []byte(key)
		if n := testing.AllocsPerRun(100, func() { z.store.find(text) }); n != 0 {
			t.Errorf("type %d: %.0f allocations", kind, n)
		}
	}
}
