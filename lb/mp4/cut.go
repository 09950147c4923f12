// Package mp4 trims MP4 files (ISO/IEC 14496-12) to a time range, for pseudo-streaming. It rewrites only the metadata
// (the moov box); audio and video data are sent unchanged.
package mp4

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"
)

// TrimOptions selects a time range of an MP4 file.
type TrimOptions struct {
	StartMillis, LengthMillis uint64 // a LengthMillis of 0 means to the end
	StartAtKeyFrame           bool   // start the video at the last key frame at or before StartMillis
	MaxMoovSize               int64  // a larger moov box is an error
}

// TrimmedFile is a trimmed MP4 file: Header, followed by the bytes [DataStart, DataEnd) of the original.
type TrimmedFile struct {
	Header             []byte
	DataStart, DataEnd int64
}

// byteRange is a byte range of a file.
type byteRange struct{ from, to int64 }

// fileLayout holds the top-level boxes of an MP4 file.
type fileLayout struct {
	ftyp, moov      []byte    // contents of the ftyp and moov boxes, without their headers
	mdat            byteRange // byte range of the mdat box's contents, the media data
	needsNoTrimming bool      // the file can be sent as is
}

// Trim trims an MP4 file of size bytes. If no change is needed, the result is the whole file.
func (c TrimOptions) Trim(file io.ReaderAt, size int64) (TrimmedFile, error) {
	all := TrimmedFile{DataEnd: size}
	l, err := c.readLayout(file, size)
	if err != nil || l.needsNoTrimming {
		return all, err
	}
	if l.mdat.to == 0 {
		return all, errors.New("no mp4 mdat atom was found")
	}
	m := movie{trimOptions: c, mdat: l.mdat}
	if err := m.parse(l.moov); err != nil {
		return all, err
	}
	return m.buildTrimmedFile(l.ftyp)
}

// maxTopLevelBoxes limits the boxes scanned for moov and mdat, because each costs a read.
const maxTopLevelBoxes = 10_000

// readLayout locates the top-level boxes. If the whole file is requested and moov precedes mdat, it does not read moov:
// players can start on such a file as is.
func (c TrimOptions) readLayout(file io.ReaderAt, size int64) (l fileLayout, err error) {
	for at, boxes := int64(0), 0; at < size && (l.moov == nil || l.mdat.to == 0); boxes++ {
		if boxes == maxTopLevelBoxes {
			return l, errors.New("mp4 file has too many atoms before its mdat and moov")
		}
		var header [16]byte
		n, err := file.ReadAt(header[:], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return l, err
		}
		b, err := parseBoxHeader(header[:n], size-at)
		if err != nil {
			return l, err
		}
		content := byteRange{at + b.headerSize, at + b.size}
		switch b.boxType {
		case "ftyp":
			l.ftyp, err = readBoxBody(file, content, 1024, "ftyp")
		case "moov":
			if l.mdat.to == 0 && c.StartMillis == 0 && c.LengthMillis == 0 {
				l.needsNoTrimming = true
				return l, nil
			}
			l.moov, err = readBoxBody(file, content, c.MaxMoovSize, "moov")
			if errors.Is(err, errTooLarge) {
				err = fmt.Errorf("%w, you may want to increase mp4_max_buffer_size", err)
			}
		case "mdat":
			l.mdat = content
		}
		if err != nil {
			return l, err
		}
		at = content.to
	}
	return l, nil
}

var (
	errTooLarge = errors.New("too large")
	errNoMvhd   = errors.New("no mp4 mvhd atom was found")
)

func readBoxBody(file io.ReaderAt, p byteRange, maxSize int64, name string) ([]byte, error) {
	if p.to-p.from > maxSize {
		return nil, fmt.Errorf("mp4 %s atom is %w:%d", name, errTooLarge, p.to-p.from)
	}
	b := make([]byte, p.to-p.from)
	_, err := file.ReadAt(b, p.from)
	if errors.Is(err, io.EOF) {
		err = errors.New("mp4 file truncated")
	}
	return b, err
}

// Duration returns the playing time of an MP4 file.
func Duration(file io.ReaderAt, size, maxMoovSize int64) (time.Duration, error) {
	l, err := TrimOptions{LengthMillis: 1, MaxMoovSize: maxMoovSize}.readLayout(file, size)
	if err != nil {
		return 0, err
	}
	var duration durationField
	err = forEachBox(l.moov, func(b box) (err error) {
		if b.boxType == "mvhd" {
			duration, err = findDuration(b.body, mvhdBytesBeforeDuration)
		}
		return err
	})
	if duration == nil {
		return 0, errors.Join(err, errNoMvhd)
	}
	seconds := float64(duration.value()) / float64(max(duration.timescale(), 1))
	return time.Duration(min(seconds*float64(time.Second), math.MaxInt64/2)), err
}

// movie is the moov box being rewritten.
type movie struct {
	trimOptions TrimOptions
	mdat        byteRange
	mvhd        []byte // contents of the mvhd box, without its header
	timescale   uint64 // ticks per second
	tracks      []*track
}

// parse parses the moov box and trims all its tracks.
func (m *movie) parse(moov []byte) error {
	err := forEachBox(moov, func(b box) error {
		switch b.boxType {
		case "cmov":
			return errors.New("mp4 compressed moov atom (cmov) is not supported")
		case "mvhd":
			length, err := findDuration(b.body, mvhdBytesBeforeDuration)
			if err != nil {
				return err
			}
			m.mvhd = b.body
			m.timescale = length.timescale()
			if m.trimOptions.trimDuration(length, m.timescale) < 0 {
				return errors.New("mp4 start time exceeds file duration")
			}
		}
		return nil
	})
	if err == nil && m.mvhd == nil {
		err = errNoMvhd
	}
	if err == nil {
		err = forEachBox(moov, m.addTrack)
	}
	if err == nil && len(m.tracks) == 0 {
		err = errors.New("no mp4 trak atoms were found")
	}
	return err
}

// addTrack trims a trak box and adds it unless the result is empty.
func (m *movie) addTrack(b box) error {
	if b.boxType != "trak" {
		return nil
	}
	t := &track{boxesByType: map[string][]byte{}}
	if err := t.collectBoxes(b.body, []string{"mdia", "minf", "stbl"}); err != nil {
		return err
	}
	wanted, err := t.trim(m)
	if wanted {
		m.tracks = append(m.tracks, t)
	}
	return err
}

// trimDuration sets the MP4 duration field l to the length of the requested time range, at scale ticks per second. It
// returns the original duration minus the start time, in ticks.
func (c TrimOptions) trimDuration(l durationField, scale uint64) (remaining int64) {
	remaining = int64(min(l.value(), math.MaxInt64)) - int64(msToTicks(c.StartMillis, scale))
	if remaining >= 0 {
		part := uint64(remaining)
		if c.LengthMillis > 0 {
			part = min(part, msToTicks(c.LengthMillis, scale))
		}
		l.set(part)
	}
	return remaining
}

// msToTicks converts milliseconds to ticks, clamping unrealistically large times.
func msToTicks(ms, scale uint64) uint64 { return min(ms, math.MaxUint32) * scale / 1000 }

// buildTrimmedFile generates the new ftyp and moov boxes and the mdat header.
func (m *movie) buildTrimmedFile(ftyp []byte) (TrimmedFile, error) {
	f := TrimmedFile{DataStart: math.MaxInt64}
	for _, t := range m.tracks {
		if len(t.selectedChunkOffsets) > 0 {
			f.DataStart = min(f.DataStart, t.dataStart)
			f.DataEnd = max(f.DataEnd, t.dataEnd)
		}
	}
	if f.DataEnd == 0 { // no media samples lie in the requested time range
		f.DataStart = m.mdat.to
		f.DataEnd = m.mdat.to
	}
	if m.trimOptions.LengthMillis == 0 {
		f.DataEnd = m.mdat.to
	}
	var out []byte
	if ftyp != nil {
		out = appendBox(out, "ftyp", func(b []byte) []byte { return append(b, ftyp...) })
	}
	out = appendBox(out, "moov", func(b []byte) []byte {
		b = appendBox(b, "mvhd", func(b []byte) []byte { return append(b, m.mvhd...) })
		for _, t := range m.tracks {
			b = t.appendTrak(b)
		}
		return b
	})
	if size := 8 + f.DataEnd - f.DataStart; size <= math.MaxUint32 {
		out = append(binary.BigEndian.AppendUint32(out, uint32(size)), "mdat"...)
	} else {
		out = append(binary.BigEndian.AppendUint32(out, 1), "mdat"...)
		out = binary.BigEndian.AppendUint64(out, uint64(size+8))
	}
	for _, t := range m.tracks {
		if err := t.patchChunkOffsets(out, int64(len(out))-f.DataStart); err != nil {
			return f, err
		}
	}
	f.Header = out
	return f, nil
}
