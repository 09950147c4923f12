package lbtest

import (
	"io"
	"strings"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// Decompress returns the body with its Content-Encoding removed.
func (r *Response) Decompress() (string, error) {
	var decoded io.Reader = strings.NewReader(r.Body)
	var err error
	switch r.Header("Content-Encoding") {
	case "gzip":
		decoded, err = gzip.NewReader(decoded)
	case "br":
		decoded = brotli.NewReader(decoded)
	case "zstd":
		var z *zstd.Decoder
		z, err = zstd.NewReader(decoded, zstd.WithDecoderMaxWindow(8<<20)) // the limit in browsers
		if err == nil {
			defer z.Close()
			decoded = z
		}
	}
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(decoded)
	return string(text), err
}
