package durable

import (
	"encoding/json"
	"errors"
	"fmt"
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
