package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

func exampleHeader() fileHeader {
	h := fileHeader{keyText: []byte("http://example.com/"), bodyLen: 5, bodyChecksum: checksumBody([]byte("hello")), slotSequence: 3, writtenAt: 12345}
	h.meta = Meta{
		Status: 206, Flags: 1 << 31, StoredAt: 1, FreshUntil: 2, LastModified: -1, Age: 4, StaleWhileRevalidate: 5, StaleIfError: 6,
		VariantDigest: [16]byte{7}, Vary: []byte("accept"), ETag: []byte(`"x"`), Header: []byte("Content-Type: text/plain\r\n"),
	}
	h.computeLayout()
	return h
}

// encodeFile returns a cache file with header h and the body "hello".
func encodeFile(h *fileHeader) []byte {
	b := h.appendPrologue(nil)
	b = h.appendSlot(b, prologueChecksum(b, h.keyText))
	b = append(b, make([]byte, int(h.bodyOffset)-len(b))...)
	return append(b, "hello"...)
}

func TestHeader(t *testing.T) {
	t.Parallel()
	h := exampleHeader()
	got, err := parseHeader(encodeFile(&h))
	if err != nil || !reflect.DeepEqual(got, h) {
		t.Errorf("%v\n%+v\n%+v", err, got, h)
	}
	if _, err := parseHeader(bytes.Repeat([]byte("nginx "), 100)); !errors.Is(err, errNotCacheFile) {
		t.Errorf("another program's: %v", err)
	}
}

// TestAllCorruptionIsDetected flips each bit of a file and truncates it at every offset.
func TestAllCorruptionIsDetected(t *testing.T) {
	t.Parallel()
	h := exampleHeader()
	whole := encodeFile(&h)
	path := filepath.Join(memoryDir(t), "file")
	slack := filePrologueSize + len(h.keyText) + h.meta.encodedSize() // only padding and the unused slot follow
	for i := range whole {
		for bit := range 8 {
			b := bytes.Clone(whole)
			b[i] ^= 1 << bit
			read, err := readAll(t, path, b)
			// The last four bytes of the prologue are unused.
			harmless := (i >= slack && i < int(h.bodyOffset)) || (i >= filePrologueSize-4 && i < filePrologueSize)
			if (err == nil) != harmless {
				t.Errorf("bit %d of byte %d: %v", bit, i, err)
			}
			if err == nil && !reflect.DeepEqual(read, h) {
				t.Errorf("bit %d of byte %d: %+v", bit, i, read)
			}
		}
		if _, err := readAll(t, path, whole[:i]); err == nil {
			t.Errorf("truncation at %d was not detected", i)
		}
	}
	if _, err := readAll(t, path, append(whole, 'x')); err == nil {
		t.Error("a trailing byte was not detected")
	}
}

// readAll writes content to a file, then reads and verifies it.
func readAll(t *testing.T, path string, content []byte) (fileHeader, error) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h, err := readHeader(f, int64(len(content)))
	if err != nil {
		return h, err
	}
	return h, verifyBody(f, &h, make([]byte, 3))
}

func FuzzParseHeader(f *testing.F) {
	h := exampleHeader()
	f.Add(encodeFile(&h))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		fixChecksums(b) // otherwise almost no input would pass the checksums
		h, err := parseHeader(b)
		if err != nil {
			return
		}
		if int(h.bodyOffset) > len(b) || h.bodyLen < 0 || h.meta.encodedSize() > h.slotSize || len(h.keyText) > MaxKeyLen {
			t.Errorf("%+v of %d bytes", h, len(b))
		}
		again, err := parseHeader(encodeFile(&h))
		if err != nil || !reflect.DeepEqual(again, h) {
			t.Errorf("written again: %v\n%+v\n%+v", err, again, h)
		}
	})
}

// fixChecksums recomputes the checksums in b if it looks like a header.
func fixChecksums(b []byte) {
	p, err := parsePrologue(b)
	if err != nil || p.bodyOffset > len(b) {
		return
	}
	first := filePrologueSize + p.keyTextLen
	sum := prologueChecksum(b, b[filePrologueSize:first])
	binary.LittleEndian.PutUint32(b[24:], sum)
	for _, slot := range [][]byte{b[first : first+p.slotSize], b[first+p.slotSize : p.bodyOffset]} {
		if used := int(binary.LittleEndian.Uint32(slot[4:])); used >= headerSlotFixedSize && used <= len(slot) {
			binary.LittleEndian.PutUint32(slot, crc32.Update(sum, castagnoli(), slot[4:used]))
		}
	}
}

func FuzzParsePurgeLog(f *testing.F) {
	f.Add("12 2f696d67.\n13 .\n")
	f.Add("12 2f.\n13 2f69")
	f.Fuzz(func(t *testing.T, text string) {
		for _, r := range parsePurgeLog(text, 1) {
			if len(r.prefix) > len(text) {
				t.Errorf("%+v", r)
			}
		}
	})
}

func TestParseKey(t *testing.T) {
	t.Parallel()
	key := KeyOf([]byte("a"))
	for name, want := range map[string]bool{
		key.String(): true, "0cc175b9c0f1b6a831c399e26977266": false, "0CC175B9C0F1B6A831C399E269772661": false,
		"0cc175b9c0f1b6a831c399e26977266g": false, "": false, "0cc175b9c0f1b6a831c399e269772661.0123456789": false,
	} {
		if got, ok := parseKey(name); ok != want || (ok && got != key) {
			t.Errorf("%q: %v %v", name, got, ok)
		}
	}
}
