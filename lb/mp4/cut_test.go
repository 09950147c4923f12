package mp4_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/mp4"
)

// readSamples extracts each track's samples through the sample tables, as a player would.
func readSamples(t *testing.T, file string) (tracks []string) {
	t.Helper()
	boxes := map[string][]string{}
	var open func(data string)
	open = func(data string) {
		for len(data) > 0 {
			size := binary.BigEndian.Uint32([]byte(data))
			name := data[4:8]
			boxes[name] = append(boxes[name], data[8:size])
			if strings.Contains("moov trak mdia minf stbl", name) {
				open(data[8:size])
			}
			data = data[size:]
		}
	}
	open(file)
	numbers := func(name string, track int) (list []uint32) {
		b := []byte(boxes[name][track])
		for ; len(b) >= 4; b = b[4:] {
			list = append(list, binary.BigEndian.Uint32(b))
		}
		return list
	}
	for i := range boxes["trak"] {
		all := ""
		sample := 0
		sizes := numbers("stsz", i)[3:]
		runs := numbers("stsc", i)[2:]
		for chunk, at := range numbers("stco", i)[2:] {
			for len(runs) > 3 && int(runs[3]) <= chunk+1 {
				runs = runs[3:]
			}
			for range runs[1] {
				all += file[at : at+sizes[sample]]
				at += sizes[sample]
				sample++
			}
		}
		if sample != len(sizes) || int(numbers("stts", i)[2]) != sample {
			t.Errorf("track %d: %d samples in chunks, %d sizes, %v", i, sample, len(sizes), numbers("stts", i))
		}
		tracks = append(tracks, all)
	}
	return tracks
}

// A clip contains the samples of its time range, wherever the moov box was.
func TestCut(t *testing.T) {
	t.Parallel()
	for _, last := range []bool{false, true} {
		file := lbtest.SampleMP4(last)
		whole := readSamples(t, file)
		for _, tt := range []struct {
			cut           mp4.TrimOptions
			picture, stop int // half-open range of video frames
			sound, silent int
		}{
			{mp4.TrimOptions{}, 0, 250, 0, 469},
			{mp4.TrimOptions{StartMillis: 1000}, 25, 250, 46, 469},
			{mp4.TrimOptions{StartMillis: 4019, LengthMillis: 2000}, 100, 150, 188, 281},
			{mp4.TrimOptions{StartMillis: 4100, LengthMillis: 100}, 102, 104, 192, 196},
			{mp4.TrimOptions{StartMillis: 4100, LengthMillis: 100, StartAtKeyFrame: true}, 100, 104, 192, 196},
			{mp4.TrimOptions{LengthMillis: 8000}, 0, 200, 0, 375},
			{mp4.TrimOptions{StartMillis: 9990, LengthMillis: 90000}, 249, 250, 468, 469},
		} {
			tt.cut.MaxMoovSize = 1 << 20
			got, err := tt.cut.Trim(strings.NewReader(file), int64(len(file)))
			if err != nil {
				t.Errorf("%+v: %v", tt.cut, err)
				continue
			}
			part := readSamples(t, string(got.Header)+file[got.DataStart:got.DataEnd])
			for i, want := range []string{lineRange(whole[0], tt.picture, tt.stop), lineRange(whole[1], tt.sound, tt.silent)} {
				if part[i] != want {
					t.Errorf("%+v (index last: %v), track %d: got %q, want %q", tt.cut, last, i, abbreviate(part[i]), abbreviate(want))
				}
			}
		}
	}
}

// The mvhd box may follow the tracks, but must be present.
func TestCutWithMvhdLast(t *testing.T) {
	t.Parallel()
	file := lbtest.SampleMP4(false)
	cut := mp4.TrimOptions{StartMillis: 4019, LengthMillis: 2000, MaxMoovSize: 1 << 20}
	head := strings.Index(file, "mvhd") - 4
	tracks := head + int(binary.BigEndian.Uint32([]byte(file[head:])))
	end := strings.Index(file, "moov") - 4
	end += int(binary.BigEndian.Uint32([]byte(file[end:])))
	want, err := cut.Trim(strings.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	moved := file[:head] + file[tracks:end] + file[head:tracks] + file[end:]
	if got, err := cut.Trim(strings.NewReader(moved), int64(len(file))); err != nil || string(got.Header) != string(want.Header) {
		t.Errorf("the output differs: %v", err)
	}
}

func lineRange(all string, from, to int) string {
	return strings.Join(strings.SplitAfter(all, "\n")[from:to], "")
}

func abbreviate(s string) string {
	if len(s) > 60 {
		return s[:30] + "…" + s[len(s)-30:]
	}
	return s
}

// Corrupt and non-MP4 files are rejected with a reason.
func TestCutRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	file := lbtest.SampleMP4(false)
	for _, tt := range []struct{ video, want string }{
		{"", "no mp4 mdat atom was found"},
		{"just some text", "too large"},
		{strings.Repeat("\x00\x00\x00\x08free", 10_001), "too many atoms"},
		{file[:2000], "mp4 atom too large"},
		{strings.Replace(file, "trak", "trax", 2), "no mp4 trak atoms were found"},
		{strings.Replace(file, "stco", "xxxx", 1), "too small"},
		{strings.Replace(file, "mvhd", "cmov", 1), "(cmov) is not supported"},
		{strings.Replace(file, "mvhd", "free", 1), "no mp4 mvhd atom was found"},
	} {
		got, err := mp4.TrimOptions{StartMillis: 1000, MaxMoovSize: 1 << 20}.Trim(strings.NewReader(tt.video), int64(len(tt.video)))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.20q: %v, %v, want %q", tt.video, got, err, tt.want)
		}
	}
	if _, err := (mp4.TrimOptions{StartMillis: 1000, MaxMoovSize: 100}).Trim(strings.NewReader(file), int64(len(file))); fmt.Sprint(err) !=
		fmt.Sprintf("mp4 moov atom is too large:%d, you may want to increase mp4_max_buffer_size", strings.Index(file, "mdat")-4-20-8) {
		t.Error(err)
	}
	_, err := (mp4.TrimOptions{StartMillis: 10001, MaxMoovSize: 1 << 20}).Trim(strings.NewReader(file), int64(len(file)))
	if fmt.Sprint(err) != "mp4 start time exceeds file duration" {
		t.Error(err)
	}
}

// No input causes a panic or a byte range outside the file.
func FuzzCut(f *testing.F) {
	f.Add(lbtest.SampleMP4(false), uint16(4000), uint16(100))
	f.Add(lbtest.SampleMP4(true), uint16(0), uint16(3000))
	f.Fuzz(func(t *testing.T, file string, start, length uint16) {
		cut := mp4.TrimOptions{StartMillis: uint64(start), LengthMillis: uint64(length), StartAtKeyFrame: start%2 == 0, MaxMoovSize: 1 << 20}
		got, err := cut.Trim(strings.NewReader(file), int64(len(file)))
		if err == nil && (got.DataStart < 0 || got.DataStart > got.DataEnd || got.DataEnd > int64(len(file))) {
			t.Errorf("%d to %d of %d bytes", got.DataStart, got.DataEnd, len(file))
		}
		_, _ = mp4.Duration(strings.NewReader(file), int64(len(file)), 1<<20) // only has to terminate
	})
}
