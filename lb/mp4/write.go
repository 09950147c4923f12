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
		if t.preroll > 0 {
			b = t.appendEditList(b)
		}
		return appendBox(b, "mdia", func(b []byte) []byte {
			return appendBox(t.copyBoxes(b, "mdhd", "hdlr"), "minf", func(b []byte) []byte {
				return appendBox(t.copyBoxes(b, "vmhd", "smhd", "dinf"), "stbl", t.appendTables)
			})
		})
	})
}

// copyBoxes appends the named boxes unchanged.
func (t *track) copyBoxes(dst []byte, names ...string) []byte {
	for _, name := range names {
		if body := t.boxes[name]; body != nil {
			dst = appendBox(dst, name, func(b []byte) []byte { return append(b, body...) })
		}
	}
	return dst
}

// appendEditList appends an edit list that makes players skip the preroll samples.
func (t *track) appendEditList(dst []byte) []byte {
	return appendBox(dst, "edts", func(b []byte) []byte {
		return appendBox(b, "elst", func(b []byte) []byte {
			b = append(b, 1, 0, 0, 0, 0, 0, 0, 1)
			b = binary.BigEndian.AppendUint64(b, t.shownDuration)
			b = binary.BigEndian.AppendUint64(b, t.preroll)
			return append(b, 0, 1, 0, 0) // media rate 1.0
		})
	})
}

// appendTables appends the sample tables, trimmed to the selected samples.
func (t *track) appendTables(b []byte) []byte {
	b = t.copyBoxes(b, "stsd")
	b = appendTable(b, "stts", t.boxes["stts"], 8, func(b []byte) []byte { return t.appendRuns(b, "stts") })
	if keys := t.boxes["stss"]; keys != nil {
		b = appendTable(b, "stss", keys, 4, t.appendSyncSamples)
	}
	if offsets := t.boxes["ctts"]; offsets != nil {
		b = appendTable(b, "ctts", offsets, 8, func(b []byte) []byte { return t.appendRuns(b, "ctts") })
	}
	b = appendTable(b, "stsc", t.boxes["stsc"], 12, func(b []byte) []byte { return append(b, t.stscEntries...) })
	b = appendBox(b, "stsz", t.appendSizes)
	list, width, name := t.boxes["stco"], 4, "stco"
	if wide := t.boxes["co64"]; wide != nil {
		list, width, name = wide, 8, "co64"
	}
	return appendTable(b, name, list, width, func(b []byte) []byte {
		t.offsetsPos = len(b)
		return append(b, make([]byte, width*len(t.chunks))...)
	})
}

// appendRuns appends the selected part of a run-length encoded table (stts or ctts).
func (t *track) appendRuns(b []byte, name string) []byte {
	list := tableEntries(t.boxes[name], 8)
	for at := uint64(0); len(list) > 0 && at < t.last; list = list[8:] {
		next := at + readUint32(list)
		if from, to := max(at, t.first), min(next, t.last); from < to {
			b = append(binary.BigEndian.AppendUint32(b, uint32(to-from)), list[4:8]...)
		}
		at = next
	}
	return b
}

// appendSyncSamples appends the 1-based numbers of the selected key frames.
func (t *track) appendSyncSamples(b []byte) []byte {
	for list := tableEntries(t.boxes["stss"], 4); len(list) > 0; list = list[4:] {
		if key := readUint32(list); key > t.first && key <= t.last {
			b = binary.BigEndian.AppendUint32(b, uint32(key-t.first))
		}
	}
	return b
}

func (t *track) appendSizes(b []byte) []byte {
	old := t.boxes["stsz"]
	count := max(t.last, t.first) - t.first
	b = binary.BigEndian.AppendUint32(append(b, old[:8]...), uint32(count))
	if readUint32(old[4:]) != 0 || count == 0 {
		return b
	}
	return append(b, old[12+4*t.first:12+4*t.last]...)
}

// patchChunkOffsets writes the chunk offsets, shifted by delta, into out.
func (t *track) patchChunkOffsets(out []byte, delta int64) error {
	for i, at := range t.chunks {
		at += uint64(delta)
		if t.boxes["co64"] != nil {
			binary.BigEndian.PutUint64(out[t.offsetsPos+8*i:], at)
			continue
		}
		if at > math.MaxUint32 {
			return errors.New("too large chunk offset")
		}
		binary.BigEndian.PutUint32(out[t.offsetsPos+4*i:], uint32(at))
	}
	return nil
}
