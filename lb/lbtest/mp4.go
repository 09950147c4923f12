package lbtest

import (
	"encoding/binary"
	"fmt"
	"strings"
)

// SampleMP4 returns a ten-second MP4 file with audio and 25 video frames per second, every 50th a keyframe. Each sample
// is a text with its number. indexLast puts the moov box after the media data, as recorders do.
func SampleMP4(indexLast bool) string {
	video := mp4Track{name: "picture", headerBox: "vmhd", timescale: 12800, sampleDuration: 512, samples: 250, perChunk: 10}
	audio := mp4Track{name: "sound", headerBox: "smhd", timescale: 48000, sampleDuration: 1024, samples: 469, perChunk: 19}
	media := ""
	for range 25 {
		video.addChunk(&media)
		audio.addChunk(&media)
	}
	ftyp := mp4Box("ftyp", "isom\x00\x00\x02\x00isom")
	index := func(at int) string {
		length := uint32s(0, 0, 0, 1000, 10000)
		return mp4Box("moov", mp4Box("mvhd", length+strings.Repeat("\x00", 80)), video.trakBox(at), audio.trakBox(at), mp4Box("udta", "left out"))
	}
	if indexLast {
		return ftyp + mp4Box("mdat", media) + index(len(ftyp)+8)
	}
	return ftyp + index(len(ftyp)+len(index(0))+8) + mp4Box("mdat", media)
}

// mp4Track is a track under construction.
type mp4Track struct {
	name, headerBox           string
	timescale, sampleDuration int // ticks per second and per sample
	samples, perChunk         int
	sizes, chunks             []uint32
}

// addChunk appends the next samples to media.
func (f *mp4Track) addChunk(media *string) {
	f.chunks = append(f.chunks, uint32(len(*media)))
	for i := len(f.sizes); i < min(len(f.chunks)*f.perChunk, f.samples); i++ {
		sample := fmt.Sprintf("%s %d%s\n", f.name, i, strings.Repeat("!", i%7))
		f.sizes = append(f.sizes, uint32(len(sample)))
		*media += sample
	}
}

// trakBox returns the track's box for media data that starts at file offset at.
func (f *mp4Track) trakBox(at int) string {
	offsets := make([]uint32, len(f.chunks))
	for i, c := range f.chunks {
		offsets[i] = c + uint32(at)
	}
	samples := uint32(f.samples)
	runs := []uint32{0, 1, 1, uint32(f.perChunk), 1}
	if last := f.samples % f.perChunk; last > 0 {
		runs = []uint32{0, 2, 1, uint32(f.perChunk), 1, uint32(len(f.chunks)), uint32(last), 1}
	}
	tables := []string{
		mp4Box("stsd", uint32s(0, 1), mp4Box("none")), mp4Box("stts", uint32s(0, 1, samples, uint32(f.sampleDuration))),
		mp4Box("stsc", uint32s(runs...)),
		mp4Box("stsz", uint32s(0, 0, samples)+uint32s(f.sizes...)),
		mp4Box("stco", uint32s(0, uint32(len(offsets)))+uint32s(offsets...)),
	}
	if f.name == "picture" {
		tables = append(tables, mp4Box("stss", uint32s(0, 5, 1, 51, 101, 151, 201)),
			mp4Box("ctts", uint32s(0, 3, 100, 1024, 57, 0, 93, 512)))
	}
	return mp4Box("trak", mp4Box("tkhd", uint32s(0, 0, 0, 1, 0, 10000)+strings.Repeat("\x00", 60)), mp4Box("edts", "left out"),
		mp4Box("mdia", mp4Box("mdhd", uint32s(0, 0, 0, uint32(f.timescale), uint32(f.samples*f.sampleDuration), 0)), mp4Box("hdlr", f.name),
			mp4Box("minf", mp4Box(f.headerBox, uint32s(0, 0)), mp4Box("dinf", ""), mp4Box("stbl", tables...))))
}

func mp4Box(name string, parts ...string) string {
	body := strings.Join(parts, "")
	return uint32s(uint32(8+len(body))) + name + body
}

func uint32s(list ...uint32) string {
	var b []byte
	for _, n := range list {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return string(b)
}
