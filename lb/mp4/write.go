package mp4

import (
	"encoding/binary"
	"errors"
	"math"
)

// appendTrak appends the trak box, leaving the chunk offsets for patchChunkOffsets to fill in.
func (t *track) appendTrak(dst []byte) []byte {
	return appendBox(dst, "trak", func(b []byte) []byte {
		b = t.copyBoxes(b, "tkhd")
		if t.prerollTicks > 0 {
			b = t.appendEditList(b)
		}
		return appendBox(b, "mdia", func(b []byte) []byte {
			return appendBox(t.copyBoxes(b, "mdhd", "hdlr"), "minf", func(b []byte) []byte {
				return appendBox(t.copyBoxes(b, "vmhd", "smhd", "dinf"), "stbl", t.appendSampleTables)
			})
		})
	})
}

// copyBoxes appends the named boxes unchanged.
func (t *track) copyBoxes(dst []byte, names ...string) []byte {
	for _, name := range names {
		if body := t.boxesByType[name]; body != nil {
			dst = appendBox(dst, name, func(b []byte) []byte { return append(b, body...) })
		}
	}
	return dst
}

// appendEditList appends an MP4 edit list that makes players hide the samples between the key frame and the requested
// start time.
func (t *track) appendEditList(dst []byte) []byte {
	return appendBox(dst, "edts", func(b []byte) []byte {
		return appendBox(b, "elst", func(b []byte) []byte {
			b = append(b, 1, 0, 0, 0, 0, 0, 0, 1)
			b = binary.BigEndian.AppendUint64(b, t.presentationDuration)
			b = binary.BigEndian.AppendUint64(b, t.prerollTicks)
			return append(b, 0, 1, 0, 0) // media rate 1.0
		})
	})
}

// appendSampleTables appends the sample tables, trimmed to the selected samples.
func (t *track) appendSampleTables(b []byte) []byte {
	b = t.copyBoxes(b, "stsd")
	b = appendTable(b, "stts", t.boxesByType["stts"], 8, func(b []byte) []byte { return t.appendRunLengthEntries(b, "stts") })
	if keys := t.boxesByType["stss"]; keys != nil {
		b = appendTable(b, "stss", keys, 4, t.appendSyncSamples)
	}
	if offsets := t.boxesByType["ctts"]; offsets != nil {
		b = appendTable(b, "ctts", offsets, 8, func(b []byte) []byte { return t.appendRunLengthEntries(b, "ctts") })
	}
	b = appendTable(b, "stsc", t.boxesByType["stsc"], 12, func(b []byte) []byte { return append(b, t.stscEntries...) })
	b = appendBox(b, "stsz", t.appendSampleSizes)
	list := t.boxesByType["stco"]
	width := 4
	name := "stco"
	if wide := t.boxesByType["co64"]; wide != nil {
		list = wide
		width = 8
		name = "co64"
	}
	return appendTable(b, name, list, width, func(b []byte) []byte {
		t.chunkOffsetTablePos = len(b)
		return append(b, make([]byte, width*len(t.selectedChunkOffsets))...)
	})
}

// appendRunLengthEntries appends the selected part of a run-length encoded table (stts or ctts).
func (t *track) appendRunLengthEntries(b []byte, name string) []byte {
	list := tableEntries(t.boxesByType[name], 8)
	for at := uint64(0); len(list) > 0 && at < t.endSample; list = list[8:] {
		next := at + readUint32(list)
		if from, to := max(at, t.firstSample), min(next, t.endSample); from < to {
			b = append(binary.BigEndian.AppendUint32(b, uint32(to-from)), list[4:8]...)
		}
		at = next
	}
	return b
}

// appendSyncSamples appends the 1-based numbers of the selected key frames.
func (t *track) appendSyncSamples(b []byte) []byte {
	for list := tableEntries(t.boxesByType["stss"], 4); len(list) > 0; list = list[4:] {
		if key := readUint32(list); key > t.firstSample && key <= t.endSample {
			b = binary.BigEndian.AppendUint32(b, uint32(key-t.firstSample))
		}
	}
	return b
}

func (t *track) appendSampleSizes(b []byte) []byte {
	old := t.boxesByType["stsz"]
	count := max(t.endSample, t.firstSample) - t.firstSample
	b = binary.BigEndian.AppendUint32(append(b, old[:8]...), uint32(count))
	if readUint32(old[4:]) != 0 || count == 0 {
		return b
	}
	return append(b, old[12+4*t.firstSample:12+4*t.endSample]...)
}

// patchChunkOffsets writes the chunk offsets, shifted by delta, into out.
func (t *track) patchChunkOffsets(out []byte, delta int64) error {
	for i, at := range t.selectedChunkOffsets {
		at += uint64(delta)
		if t.boxesByType["co64"] != nil {
			binary.BigEndian.PutUint64(out[t.chunkOffsetTablePos+8*i:], at)
			continue
		}
		if at > math.MaxUint32 {
			return errors.New("too large chunk offset")
		}
		binary.BigEndian.PutUint32(out[t.chunkOffsetTablePos+4*i:], uint32(at))
	}
	return nil
}
