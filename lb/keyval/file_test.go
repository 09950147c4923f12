package keyval

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
)

const largeZone = 2000 // entries; enough for a file that is appended to

// openLarge opens a zone over a state file in the format that released versions write.
func openLarge(t *testing.T) *Zone {
	t.Helper()
	members := map[string]entryJSON{}
	for i := range largeZone {
		members[fmt.Sprint("key-", i)] = entryJSON{Value: "some initial value"}
	}
	text, err := json.MarshalIndent(members, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	conf := &config.KeyvalZone{Name: "one", State: filepath.Join(t.TempDir(), "one.json")}
	writeFile(t, conf.State, append(text, '\n'))
	return open(t, &StoreSet{}, conf)
}

func writeFile(t *testing.T, name string, text []byte) {
	t.Helper()
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func apply(t *testing.T, z *Zone, op Op, key, value string) {
	t.Helper()
	if err := z.Apply(Change{Op: op, Entries: []Entry{{Key: key, Value: value}}}); err != nil {
		t.Fatal(err)
	}
}

// checkPersisted compares a zone with its state file, read by this version and as released versions read it.
func checkPersisted(t *testing.T, z *Zone) {
	t.Helper()
	var members map[string]entryJSON
	if err := json.Unmarshal(readFile(t, z.Conf.State), &members); err != nil {
		t.Fatal(err)
	}
	var released []Entry
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if p := (Entry{key, members[key].Value, members[key].Until}); p.isLiveAt(time.Now().UnixMilli()) {
			released = append(released, p)
		}
	}
	if want, got := z.SortedEntries(), open(t, &StoreSet{}, z.Conf).SortedEntries(); !slices.Equal(got, want) || !slices.Equal(released, want) {
		t.Fatalf("the zone has %d entries; its file has %d, and %d for released versions, or they differ", len(want), len(got), len(released))
	}
}

func TestChangeAppendsToLargeFile(t *testing.T) {
	t.Parallel()
	z := openLarge(t)
	before := bytes.TrimSuffix(readFile(t, z.Conf.State), []byte(fileTrailer))
	apply(t, z, OpAdd, "new\n}\"", "1")
	apply(t, z, OpEdit, "key-1", "2")
	apply(t, z, OpDelete, "key-2", "")
	z = open(t, &StoreSet{}, z.Conf)
	apply(t, z, OpDelete, "key-3", "")
	apply(t, z, OpAdd, "key-3", "3")
	if added, ok := bytes.CutPrefix(readFile(t, z.Conf.State), before); !ok || len(added) > 300 {
		t.Errorf("five changes wrote %d bytes", len(added))
	}
	checkPersisted(t, z)
}

func TestStateFileIsCompacted(t *testing.T) {
	t.Parallel()
	z := openLarge(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		apply(t, z, OpEdit, fmt.Sprint("key-", random.IntN(3)), strings.Repeat("v", 20_000+random.IntN(100)))
	}
	if _, live := z.Usage(); int64(len(readFile(t, z.Conf.State))) > 3*live {
		t.Errorf("the file of %d live bytes was not compacted", live)
	}
	checkPersisted(t, z)
}

// TestStateFileChangedByOthers covers an upgrade, in which two processes write the file in turn.
func TestStateFileChangedByOthers(t *testing.T) {
	t.Parallel()
	z := openLarge(t)
	other := open(t, &StoreSet{}, z.Conf)
	z.SuspendWrites()
	if err := z.Apply(Change{Op: OpClear}); !errors.Is(err, ErrWritesSuspended) {
		t.Errorf("a change of a suspended zone: %v", err)
	}
	apply(t, other, OpAdd, "other", "1")
	if err := z.ResumeWrites(); err != nil || z.value("other") != "1" {
		t.Errorf("after Resume: %v, %s", err, z.value("other"))
	}
	apply(t, other, OpAdd, "another", "2")
	apply(t, z, OpAdd, "own", "3")
	checkPersisted(t, z)
	z.Load(append(z.SortedEntries(), Entry{Key: "handed over"}))
	apply(t, z, OpDelete, "own", "")
	checkPersisted(t, z)
}

func TestUnwritableStateFileRefusesChange(t *testing.T) {
	t.Parallel()
	small := open(t, &StoreSet{}, &config.KeyvalZone{Name: "one", State: filepath.Join(t.TempDir(), "one.json")})
	add(t, small, "key-1", "1")
	for _, z := range []*Zone{small, openLarge(t)} {
		dir := filepath.Dir(z.Conf.State)
		want := z.SortedEntries()
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		one := []Entry{{Key: "key-1", Value: "changed"}}
		for i, err := range []error{
			z.Apply(Change{Op: OpAdd, Entries: []Entry{{Key: "new"}}}), z.Apply(Change{Op: OpEdit, Entries: one}), z.Apply(Change{Op: OpDelete, Entries: one}),
			z.Apply(Change{Op: OpClear}), z.Replace(one),
		} {
			if err == nil || !strings.Contains(err.Error(), z.Conf.State) {
				t.Errorf("change %d: %v", i, err)
			}
		}
		if !slices.Equal(z.SortedEntries(), want) {
			t.Error("a refused change is in effect")
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		add(t, z, "new", "1")
		checkPersisted(t, z)
	}
}

// TestTornAppend cuts an append at every byte, with either part missing.
func TestTornAppend(t *testing.T) {
	t.Parallel()
	const before = "{\n \"a\": {\"value\":\"1\"}\n,\"b\": {\"value\":\"2\"}" + fileTrailer
	after := strings.TrimSuffix(before, fileTrailer) + "\n,\"c\": {\"value\":\"3\"}" + fileTrailer
	for cut := len(before); cut < len(after)-len(fileTrailer); cut++ {
		for _, fill := range []string{" ", "\x00"} {
			for _, text := range []string{
				after[:cut], after[:cut] + strings.Repeat(fill, len(after)-cut),
				before + strings.Repeat(fill, cut-len(before)), before + strings.Repeat(fill, cut-len(before)) + after[cut:],
			} {
				if list, _, err := parseState([]byte(text)); err != nil || len(list) != 2 {
					t.Errorf("%q: %v, %v", text, list, err)
				}
			}
		}
	}
}

func TestStateFileVariants(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                               "[] <nil>",
		"\ufeff\r\n":                     "[] <nil>",
		"\ufeff{\r\n\"a\": \"1\"\r\n}":   "[{a 1 0}] <nil>",
		"\xff\xfe{\x00}\x00":             "[] <nil>",
		"{\n \"a\": \"1\",\n \"b\": \"2": "line 3, column 8: unexpected end",
		"{\n \"a\": 1x\n,\"b\": \"\"\n}": "line 2, column 8: invalid character 'x'",
		"{\"a\":\"1\"\n}\n{\"b\":\"2\"}": "line 3, column 1",
	} {
		if list, _, err := parseState([]byte(text)); !strings.Contains(fmt.Sprint(list, err), want) {
			t.Errorf("%q: %v, %v; want %s", text, list, err, want)
		}
	}
}

func FuzzParseState(f *testing.F) {
	for _, seed := range []string{`{"a":"1","b":{"value":"2","until":3}}`, "{\n \"a\": \"1\"\n,\"b", "{\"a\":null\n}\n x\n}", "\ufeff"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		original := bytes.Clone(text)
		if _, intact, _ := parseState(text); (intact && !json.Valid(text)) || !bytes.Equal(text, original) {
			t.Errorf("%q is taken as intact, or was modified", original)
		}
	})
}

// TestReadersDoNotWaitForWriters holds the lock that a disk write or a scan of the zone holds.
func TestReadersDoNotWaitForWriters(t *testing.T) {
	t.Parallel()
	z := openLarge(t)
	z.store.writeMu.Lock()
	defer z.store.writeMu.Unlock()
	if _, found := z.Get("key-1"); !found || z.value("key-1") == "-" {
		t.Error("the entry was not found")
	}
}

// TestLoadIsAtomic checks that a request never sees the zone empty while its entries are replaced.
func TestLoadIsAtomic(t *testing.T) {
	t.Parallel()
	z := openLarge(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 20 {
			z.Load(z.SortedEntries())
		}
	}()
	for missed := false; ; missed = missed || z.value("key-999") == "-" {
		select {
		case <-done:
			if missed {
				t.Error("an entry was missing for a moment")
			}
			return
		default:
		}
	}
}

func TestExpiryIsIncremental(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := open(t, &StoreSet{}, &config.KeyvalZone{Name: "one", Timeout: time.Minute})
		for i := range 1000 {
			add(t, z, fmt.Sprint(i), "1")
		}
		time.Sleep(time.Minute)
		add(t, z, "999", "2")
		if n, _ := z.Usage(); n < 1000-maxExpiredRemovalsPerChange || n > 1001-maxExpiredRemovalsPerChange || len(z.SortedEntries()) != 1 {
			t.Errorf("%d entries are stored, %d are live", n, len(z.SortedEntries()))
		}
		time.Sleep(time.Minute)
		if err := z.Apply(Change{Entries: []Entry{{Key: "a"}, {Key: "b"}}}); err != nil {
			t.Errorf("a zone of expired entries is empty: %v", err)
		}
	})
}

func TestTouchAndIfMatch(t *testing.T) {
	t.Parallel()
	z := open(t, &StoreSet{}, &config.KeyvalZone{Name: "one", Timeout: time.Minute, State: filepath.Join(t.TempDir(), "one.json")})
	add(t, z, "a", "1")
	old, _ := z.Get("a")
	want := Entry{"a", "1", z.ExpiryAfter(time.Hour)}
	touch := Change{Op: OpSetExpiry, Entries: []Entry{{Key: "a", Until: want.Until}}, IfMatch: []string{old.ETag()}}
	if first, second := z.Apply(touch), z.Apply(touch); first != nil || !errors.Is(second, ErrETagMismatch) || z.SortedEntries()[0] != want {
		t.Errorf("%v, %v: %v", first, second, z.SortedEntries())
	}
	checkPersisted(t, z)
}
