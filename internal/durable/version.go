package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/weir-lb/weir/internal/host"
)

// ErrNewerFormat indicates data written by a newer version of weir. This version must not use the data, because it could miss
// something important. The newer version can still use it.
var ErrNewerFormat = errors.New("written by a newer version of weir")

// NewerFormatError is ErrNewerFormat with the versions involved.
type NewerFormatError struct {
	Version    int // of the data
	MaxVersion int // the newest that this binary supports
}

// Error implements error.
func (e *NewerFormatError) Error() string {
	return fmt.Sprintf("%v: format version %d, this binary supports up to %d", ErrNewerFormat, e.Version, e.MaxVersion)
}

// Unwrap returns ErrNewerFormat.
func (e *NewerFormatError) Unwrap() error { return ErrNewerFormat }

// DecodeVersionedJSON decodes a JSON file that another version of weir may have written. The file's "version" defaults to 1 and
// increases only for changes that older readers must not ignore. A version above maxVersion returns ErrNewerFormat. Unknown
// fields are ignored.
func DecodeVersionedJSON(text []byte, maxVersion int, into any) error {
	header := struct{ Version int }{1}
	if err := json.Unmarshal(text, &header); err != nil {
		return err
	}
	if header.Version > maxVersion {
		return &NewerFormatError{Version: header.Version, MaxVersion: maxVersion}
	}
	return json.Unmarshal(text, into)
}

// ReadVersionedJSON decodes the named file with DecodeVersionedJSON. It does nothing if the file does not exist.
func ReadVersionedJSON(h host.Host, name string, maxVersion int, into any) error {
	text, err := h.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return DecodeVersionedJSON(text, maxVersion, into)
}

// encodeVersionedJSON encodes a struct, with "version" as an additional first member.
func encodeVersionedJSON(value any, version int) ([]byte, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	rest, isObject := bytes.CutPrefix(text, []byte("{"))
	switch {
	case !isObject:
		return nil, fmt.Errorf("%T is not encoded as a JSON object", value)
	case string(rest) == "}":
		return fmt.Appendf(nil, `{"version":%d}`, version), nil
	}
	return fmt.Appendf(nil, `{"version":%d,%s`, version, rest), nil
}
