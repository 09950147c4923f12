package store

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/node/jsonrename"
)

// ReadWriter is the part of Store that a Document needs.
type ReadWriter interface {
	Get(key string) (data []byte, revision uint64, err error)
	Write(ctx context.Context, writes ...Write) (revision uint64, err error)
	Sync(ctx context.Context) error
}

// Document reads and writes the struct T as a JSON object with a format version. It adds the field "version", which T
// must not have. A stored document with a newer version is neither decoded, replaced nor deleted. A field with a wire tag
// is stored under that name.
type Document[T any] struct {
	Key             string
	Version         int // the format version that is written, and the newest that is read
	Encrypt         bool
	IncludeInBackup bool
	// Validate, if not nil, checks a decoded value.
	Validate func(*T) error
	// Migrate, if not nil, converts a valid value that an earlier release may have stored to the present form.
	Migrate func(*T)
	// WrapError, if not nil, turns an error in reading the document into the feature's message. See NewerVersion.
	WrapError func(key string, err error) error
}

// NewerVersion returns the format version of the document that err refuses as too new, if that is the cause of err.
func NewerVersion(err error) (version int, ok bool) {
	if newer, ok := errors.AsType[*durable.NewerFormatError](err); ok {
		return newer.Version, true
	}
	return 0, false
}

// Read returns this node's copy of the document and its revision, or the zero value and 0 if it does not exist. With an
// error, it returns the zero value and the revision.
func (d Document[T]) Read(s ReadWriter) (value T, revision uint64, err error) {
	data, revision, err := s.Get(d.Key)
	if err != nil {
		return value, revision, d.wrapError(err)
	}
	if revision == 0 {
		return value, 0, nil
	}
	value, err = d.Decode(data)
	return value, revision, err
}

// Decode returns the value of a stored document.
func (d Document[T]) Decode(data []byte) (T, error) {
	var value, zero T
	err := durable.DecodeVersionedJSON(jsonrename.Wire.Restore(data, reflect.TypeFor[T]()), d.Version, &value)
	if err == nil && d.Validate != nil {
		err = d.Validate(&value)
	}
	if err == nil && d.Migrate != nil {
		d.Migrate(&value)
	}
	if err != nil {
		return zero, d.wrapError(err)
	}
	return value, nil
}

func (d Document[T]) wrapError(err error) error {
	if d.WrapError == nil {
		return err
	}
	return d.WrapError(d.Key, err)
}

// Encode returns the stored form of value, which begins with the format version.
func (d Document[T]) Encode(value *T) ([]byte, error) {
	object, err := jsonrename.Wire.Marshal(value)
	if err != nil {
		return nil, err
	}
	data := fmt.Appendf(nil, `{"version":%d`, d.Version)
	if len(object) > len("{}") {
		data = append(data, ',')
	}
	return append(data, object[len("{"):]...), nil
}

// Put returns the write that stores value as it is now. Store.Write reports an error in encoding it.
func (d Document[T]) Put(value *T) Write {
	data, err := d.Encode(value)
	w := Write{Key: d.Key, Data: data, Encrypt: d.Encrypt, IncludeInBackup: d.IncludeInBackup, check: d.refuseNewer}
	if err != nil {
		w.check = func(*Store) error { return err }
	}
	return w
}

// Delete returns the write that removes the document.
func (d Document[T]) Delete() Write {
	return Write{Key: d.Key, Delete: true, check: d.refuseNewer}
}

// refuseNewer returns an error if this node's copy of the document has a newer format. A document that is unreadable for
// any other reason may be replaced, since that repairs it.
func (d Document[T]) refuseNewer(s *Store) error {
	data, _, _ := s.Get(d.Key)
	err := durable.DecodeVersionedJSON(data, d.Version, &struct{}{})
	if errors.Is(err, durable.ErrNewerFormat) {
		return d.wrapError(err)
	}
	return nil
}

// ErrUnchanged, returned by the function passed to Document.Update, ends the update without a write or an error.
var ErrUnchanged = errors.New("document unchanged")

// Update reads the document, passes it to change, and stores the result atomically with the other writes that change
// returns. If the document was written in the meantime, Update catches up and starts again, so change may be called
// several times. It returns the value as change has left it.
func (d Document[T]) Update(ctx context.Context, s ReadWriter, change func(*T) (other []Write, err error)) (T, error) {
	for {
		value, revision, err := d.Read(s)
		if err != nil {
			return value, err
		}
		other, err := change(&value)
		if errors.Is(err, ErrUnchanged) {
			return value, nil
		}
		if err != nil {
			return value, err
		}
		_, err = s.Write(ctx, append(other, d.Put(&value).If(revision))...)
		if !errors.Is(err, ErrConflict) {
			return value, err
		}
		if err := s.Sync(ctx); err != nil {
			return value, err
		}
	}
}
