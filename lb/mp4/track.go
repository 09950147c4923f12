package mp4

import (
	"encoding/binary"
	"errors"
	"math"
)

// track is an audio, video or other track. Its samples (such as video frames) are numbered from 0 and stored
// consecutively in chunks.
type track struct {
	boxesByType            map[string][]byte // box bodies by type
	firstSample, endSample uint64            // the samples in the requested time range are [firstSample, endSample)
	prerollTicks           uint64            // duration of the leading samples that are decoded but not shown, in the track's timescale
	presentationDuration   uint64            // duration of the samples that are shown, in the movie's timescale

	selectedChunkOffsets []uint64 // file offsets of the MP4 chunks in the requested time range
	stscEntries          []byte   // sample-to-chunk (stsc) entries for the chunks in the requested time range
	dataStart, dataEnd   int64    // byte range of the file that covers the selected chunks
	chunkOffsetTablePos  int      // offset of this track's chunk offset table in the rewritten MP4 header
}

// collectBoxes stores the boxes that trimming needs. containers is the path of nested boxes to descend into.
func (t *track) collectBoxes(data []byte, containers []string) error {
	return forEachBox(data, func(b box) error {
		if len(containers) > 0 && b.boxType == containers[0] {
			return t.collectBoxes(b.body, containers[1:])
		}
		switch b.boxType {
		case "tkhd", "mdhd", "hdlr", "vmhd", "smhd", "dinf", "stsd", "stts", "stss", "ctts", "stsc", "stsz", "stco", "co64":
			t.boxesByType[b.boxType] = b.body
		}
		return nil
	})
}

// trim reduces the track to the requested time range and reports whether anything remains.
func (t *track) trim(m *movie) (nonEmpty bool, err error) {
	movieDuration, err := findDuration(t.boxesByType["tkhd"], tkhdBytesBeforeDuration)
	if err != nil {
		return false, err
	}
	mediaDuration, err := findDuration(t.boxesByType["mdhd"], mvhdBytesBeforeDuration)
	if err != nil {
		return false, err
	}
	if m.trimOptions.trimDuration(movieDuration, m.timescale) <= 0 || m.trimOptions.trimDuration(mediaDuration, mediaDuration.timescale()) <= 0 {
		return false, nil
	}
	t.presentationDuration = movieDuration.value()
	if err := t.selectSamples(m.trimOptions, mediaDuration.timescale()); err != nil {
		return false, err
	}
	mediaDuration.set(mediaDuration.value() + t.prerollTicks)
	return true, t.selectChunks(m.mdat)
}

// selectSamples finds the samples in the time range.
func (t *track) selectSamples(c TrimOptions, scale uint64) error {
	times, err := parseTable(t.boxesByType["stts"], 4, 8)
	if err != nil {
		return err
	}
	for name, width := range map[string]int{"stss": 4, "ctts": 8} {
		if body := t.boxesByType[name]; body != nil {
			if _, err := parseTable(body, 4, width); err != nil {
				return err
			}
		}
	}
	first, begins, ok := sampleAt(times, msToTicks(c.StartMillis, scale))
	if !ok {
		return errors.New("start time is out mp4 stts samples")
	}
	t.firstSample = first
	t.endSample = math.MaxUint64
	if c.LengthMillis > 0 {
		t.endSample, _, _ = sampleAt(times, begins+msToTicks(c.LengthMillis, scale))
	}
	if keys := t.boxesByType["stss"]; c.StartAtKeyFrame && keys != nil {
		for list := tableEntries(keys, 4); len(list) > 0; list = list[4:] {
			if key := readUint32(list); key > 0 && key <= first+1 {
				t.firstSample = key - 1
			}
		}
		t.prerollTicks = begins - sampleStartTime(times, t.firstSample)
	}
	return nil
}

func readUint32(b []byte) uint64 { return uint64(binary.BigEndian.Uint32(b)) }

// sampleAt returns the sample that plays at the given time and its start time, or false if the track has ended by then.
// Each stts entry is a sample count and a duration per sample.
func sampleAt(times []byte, at uint64) (sample, begins uint64, ok bool) {
	for ; len(times) > 0; times = times[8:] {
		count := readUint32(times)
		delta := readUint32(times[4:])
		if at-begins < count*delta {
			n := (at - begins) / delta
			return sample + n, begins + n*delta, true
		}
		sample = sample + count
		begins = begins + count*delta
	}
	return sample, begins, false
}

// sampleStartTime returns the time at which a sample starts, in ticks.
func sampleStartTime(times []byte, sample uint64) (at uint64) {
	for ; len(times) > 0 && sample > 0; times = times[8:] {
		n := min(sample, readUint32(times))
		sample = sample - n
		at = at + n*readUint32(times[4:])
	}
	return at
}

// selectChunks finds the chunks that hold the selected samples. Each stsc entry is a first chunk number, the samples
// per chunk from there on, and a sample description index.
func (t *track) selectChunks(mdat byteRange) error {
	size, count, err := t.sampleSizes()
	if err != nil {
		return err
	}
	t.endSample = min(t.endSample, count)
	runs, err := parseTable(t.boxesByType["stsc"], 4, 12)
	if err != nil {
		return err
	}
	offsets, width, err := t.originalChunkOffsets()
	if err != nil {
		return err
	}
	var run []byte
	for at, chunk := uint64(0), uint64(1); len(offsets) > 0 && at < t.endSample; chunk, offsets = chunk+1, offsets[width:] {
		for len(runs) > 0 && readUint32(runs) <= chunk {
			run, runs = runs[:12], runs[12:]
		}
		if run == nil {
			return errors.New("no mp4 stsc atoms were found")
		}
		samplesPerChunk := readUint32(run[4:])
		from := max(at, t.firstSample)
		to := min(at+samplesPerChunk, t.endSample)
		if from < to {
			begins := readChunkOffset(offsets, width) + size(at, from)
			ends := begins + size(from, to)
			if begins > ends || ends > uint64(mdat.to) {
				return errors.New("too large chunk offset")
			}
			t.addChunk(byteRange{int64(begins), int64(ends)}, to-from, run[8:])
		}
		at += samplesPerChunk
	}
	return nil
}

// addChunk adds a whole or partial chunk to the selection.
func (t *track) addChunk(p byteRange, samples uint64, descIndex []byte) {
	if len(t.selectedChunkOffsets) == 0 {
		t.dataStart = p.from
	}
	t.dataStart = min(t.dataStart, p.from)
	t.dataEnd = max(t.dataEnd, p.to)
	t.selectedChunkOffsets = append(t.selectedChunkOffsets, uint64(p.from))
	if n := len(t.stscEntries); n > 0 && readUint32(t.stscEntries[n-8:]) == samples && string(t.stscEntries[n-4:]) == string(descIndex) {
		return
	}
	t.stscEntries = binary.BigEndian.AppendUint32(t.stscEntries, uint32(len(t.selectedChunkOffsets)))
	t.stscEntries = append(binary.BigEndian.AppendUint32(t.stscEntries, uint32(samples)), descIndex...)
}

// sampleSizes returns a function that computes the byte size of a sample range, and the number of samples.
func (t *track) sampleSizes() (size func(from, to uint64) uint64, count uint64, err error) {
	b := t.boxesByType["stsz"]
	if len(b) < 12 {
		return nil, 0, errors.New("mp4 stsz atom too small")
	}
	if all := readUint32(b[4:]); all != 0 {
		return func(from, to uint64) uint64 { return (to - from) * all }, readUint32(b[8:]), nil
	}
	list, err := parseTable(b, 8, 4)
	return func(from, to uint64) (sum uint64) {
		for ; from < to; from++ {
			sum += readUint32(list[4*from:])
		}
		return sum
	}, uint64(len(list) / 4), err
}

// originalChunkOffsets returns the track's original chunk offset table, whose entries are width bytes each.
func (t *track) originalChunkOffsets() (list []byte, width int, err error) {
	if b := t.boxesByType["co64"]; b != nil {
		list, err = parseTable(b, 4, 8)
		return list, 8, err
	}
	list, err = parseTable(t.boxesByType["stco"], 4, 4)
	return list, 4, err
}

func readChunkOffset(b []byte, width int) uint64 {
	if width == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return readUint32(b)
}
