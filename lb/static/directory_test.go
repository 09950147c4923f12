package static

import (
	"bytes"
	"fmt"
	"image/gif"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// For any batch size, every entry is returned once and in order.
func TestSortedDirBatches(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var want []string
	for i := range 50 {
		name := fmt.Sprintf("f%02d", i*7%50)
		if i%5 == 0 {
			name = "d" + name
			if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
				t.Fatal(err)
			}
		} else if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		want = append(want, name)
	}
	slices.Sort(want) // the directories' names happen to sort first
	for _, batchSize := range []int{1, 2, 3, 7, 25, 49, 50, 51, 100} {
		file, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for d := (&sortedDirReader{file: file, batchSize: batchSize}); ; {
			list, err := d.nextBatch()
			if err != nil {
				t.Fatal(err)
			}
			if len(list) > batchSize {
				t.Fatalf("%d names at a time, not %d", len(list), batchSize)
			}
			if len(list) == 0 {
				break
			}
			for _, e := range list {
				got = append(got, e.name)
			}
		}
		file.Close()
		if !slices.Equal(got, want) {
			t.Errorf("%d held: got %v", batchSize, got)
		}
	}
}

// Covers what the recorded nginx responses do not: long UTF-8 names, sizes and other time zones.
func TestListingLines(t *testing.T) {
	t.Parallel()
	const wide = "日本語の名前"
	for _, c := range []struct {
		form listingFormatter
		item listingItem
		want string
	}{
		{listingFormatter{isUTF8: true}, listingItem{dirEntry: dirEntry{name: strings.Repeat(wide, 9)}},
			">" + strings.Repeat(wide, 7) + wide[:15] + "..&gt;</a> 06-May-2024 07:08                   0"},
		{listingFormatter{isUTF8: true}, listingItem{dirEntry: dirEntry{name: wide, isDir: true}},
			">" + wide + "/</a>" + strings.Repeat(" ", 44) + "06-May-2024 07:08                   -"},
		{listingFormatter{isUTF8: true}, listingItem{dirEntry: dirEntry{name: "\xff\xfe"}},
			">\xff\xfe</a>" + strings.Repeat(" ", 49) + "06-May-2024 07:08                   0"},
		{listingFormatter{Listing: config.Listing{RoundedSizes: true}}, listingItem{size: 9999}, "07:08    9999"},
		{listingFormatter{Listing: config.Listing{RoundedSizes: true}}, listingItem{size: 10000}, "07:08     10K"},
		{listingFormatter{Listing: config.Listing{RoundedSizes: true}}, listingItem{size: 1<<20 - 1}, "07:08   1024K"},
		{listingFormatter{Listing: config.Listing{RoundedSizes: true}}, listingItem{size: 3 << 19}, "07:08      2M"},
		{listingFormatter{Listing: config.Listing{RoundedSizes: true}}, listingItem{size: 5997854720}, "07:08      6G"},
		{listingFormatter{tzOffset: 2 * time.Hour}, listingItem{}, "06-May-2024 09:08 "},
	} {
		c.item.modTime = time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)
		if got := string(c.form.appendHTMLItem(nil, c.item)); !strings.Contains(got, c.want) {
			t.Errorf("%q: %q is missing in %q", c.item.name, c.want, got)
		}
	}
}

func TestEmptyGIF(t *testing.T) {
	t.Parallel()
	r, out, _ := newRequest(t, "GET /x.gif")
	if v := new(EmptyGIF).Serve(r); v != request.Done || !out.ended {
		t.Fatal("no response:", v)
	}
	picture, err := gif.Decode(bytes.NewReader(out.body.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, _, alpha := picture.At(0, 0).RGBA(); alpha != 0 || picture.Bounds().Dx() != 1 || picture.Bounds().Dy() != 1 {
		t.Error("want one transparent pixel:", picture.Bounds(), alpha)
	}
}

// BenchmarkList lists a directory of 10000 files.
func BenchmarkList(b *testing.B) {
	dir := b.TempDir()
	for i := range 10000 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("file-number-", i)), nil, 0o644); err != nil {
			b.Fatal(err)
		}
	}
	f := &FileHandler{listingSettings: config.Listing{AutoIndex: true}}
	for b.Loop() {
		r, out, _ := newRequest(b, "GET /")
		f.serveListing(r, []byte(dir+"/"))
		if !out.ended {
			b.Fatal("the list is not complete")
		}
	}
}

// A video that starts at an offset is preceded by the FLV header.
func TestFLV(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "f.flv")
	if err := os.WriteFile(path, []byte(letters), 0o644); err != nil {
		t.Fatal(err)
	}
	root, err := variable.Compile(variables(), filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"": letters, "start=30": "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00uvwxyz", "start=36": letters, "start=99999999999999999999": letters,
	} {
		r, out, _ := newRequest(t, "GET /f.flv?"+args)
		r.Root = root
		(&FileHandler{pseudoStream: PseudoStreamFLV, maxRanges: -1}).Serve(r)
		if out.body.String() != want {
			t.Errorf("%s: %q", args, out.body.String())
		}
	}
}
