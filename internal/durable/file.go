package durable

import "time"

// File keeps a struct in a JSON file, to which it adds the member "version". It never replaces a file of a newer version. It is
// safe for concurrent use, except that Load must not run at the same time as Set.
type File[T any] struct {
	writer fileWriter
}

// NewFile returns the File with the given name in dir. It does not access the disk.
func NewFile[T any](dir *Dir, name string, version int) *File[T] {
	f := &File[T]{writer: fileWriter{dir: dir, name: name, version: version, wake: make(chan struct{}, 1)}}
	dir.mu.Lock()
	defer dir.mu.Unlock()
	dir.writers = append(dir.writers, &f.writer)
	return f
}

// Path returns the path of the file.
func (f *File[T]) Path() string { return f.writer.path() }

// OnFailure sets a function that gets the first error of each series of failed writes. It must be called before Set.
func (f *File[T]) OnFailure(report func(error)) { f.writer.onFailure = report }

// Load returns the value that waits to be saved, or else reads the file, for as long as the disk takes. The value is zero if there
// is no file, and after an error.
func (f *File[T]) Load() (T, error) {
	var value, zero T
	w := &f.writer
	if w.dir.Path == "" {
		return zero, nil
	}
	if unsaved := w.unsavedContent(); unsaved != nil {
		err := DecodeVersionedJSON(unsaved.text, w.version, &value)
		return value, err
	}
	err := ReadVersionedJSON(w.dir.Host, w.path(), w.version, &value)
	if err != nil {
		value = zero
	}
	w.markLoaded(f.encode(value))
	return value, err
}

// Set saves value in the background, unless it equals that of the previous Load or Set. It retries until it succeeds or a later
// value replaces this one. Set does not block, and does not retain value.
func (f *File[T]) Set(value T) { f.writer.set(f.encode(value)) }

// Flush waits until the latest value is on disk. It returns the error of one attempt, or ErrTimeout; the retries continue.
func (f *File[T]) Flush(timeout time.Duration) error { return f.writer.flush(timeout) }

func (f *File[T]) encode(value T) *content {
	text, err := encodeVersionedJSON(value, f.writer.version)
	return &content{text: text, err: err}
}
