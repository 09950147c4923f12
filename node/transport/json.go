package transport

import (
	"bytes"
	"compress/gzip"
	"io"

	"github.com/weir-lb/weir/node/jsonrename"
)

// minCompressBytes is the size from which responses are compressed. With thousands of servers they would otherwise
// exceed the RPC size limit.
const minCompressBytes = 256 << 10

// EncodeResponse encodes a response as JSON, gzipped if it is large.
func EncodeResponse(response any) ([]byte, error) {
	text, err := jsonrename.Wire.Marshal(response)
	if err != nil || len(text) < minCompressBytes {
		return text, err
	}
	var compressed bytes.Buffer
	w, err := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	if err == nil {
		_, err = w.Write(text)
	}
	if err == nil {
		err = w.Close()
	}
	return compressed.Bytes(), err
}

const maxDecompressedSize = 64 << 20

// DecodeResponse decodes the result of EncodeResponse.
func DecodeResponse(text []byte, into any) error {
	if bytes.HasPrefix(text, []byte{0x1f, 0x8b}) { // gzip magic number
		r, err := gzip.NewReader(bytes.NewReader(text))
		if err != nil {
			return err
		}
		text, err = io.ReadAll(io.LimitReader(r, maxDecompressedSize))
		if err != nil {
			return err
		}
	}
	return jsonrename.Wire.Unmarshal(text, into)
}
