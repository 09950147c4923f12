package rollout

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/store"
)

// Files are split into chunks that are stored under their hash, so versions share identical chunks. Chunks are added
// only during the StoringFiles phase and deleted only between rollouts, so an upload can rely on a chunk that already
// exists.

const (
	chunkPrefix = "config/chunk/"
	chunkSize   = 64 << 10
	// maxUploadBatchBytes limits the bytes of configuration files stored in one Raft write, so that other writes can commit
	// during an upload.
	maxUploadBatchBytes   = 2*chunkSize + 2*documentOverheadBytes
	documentOverheadBytes = 300 // bytes per document for its key, fields and encryption
)

// manifest lists the chunks of each file of a version. Its JSON form is a stored format.
type manifest struct {
	Dir   string         `json:"dir"`
	Main  string         `json:"main"`
	Files []manifestFile `json:"files"`

	NodeDirs []string `json:"node_dirs,omitempty"` // optional; see bundle.Bundle
}

type manifestFile struct {
	Name   string   `json:"name"`
	Hidden bool     `json:"hidden,omitempty"`
	Chunks []string `json:"chunks"`
}

// chunkSet holds chunks by their hash.
type chunkSet map[string][]byte

func (set chunkSet) add(data []byte) (hashes []string) {
	for chunk := range slices.Chunk(data, chunkSize) {
		hash := fmt.Sprintf("%x", sha256.Sum256(chunk))
		set[hash] = chunk
		hashes = append(hashes, hash)
	}
	return hashes
}

// splitBundle splits a configuration bundle into chunks for storage. manifestHashes identifies the chunks that hold its
// file list.
func splitBundle(b *bundle.Bundle) (chunks chunkSet, manifestHashes []string) {
	chunks = chunkSet{}
	m := manifest{Dir: b.Dir, Main: b.Main, NodeDirs: b.NodeDirs}
	for _, f := range b.Files {
		m.Files = append(m.Files, manifestFile{f.Name, f.Hidden, chunks.add(f.Data)})
	}
	text, _ := json.Marshal(m) // cannot fail for strings and booleans
	return chunks, chunks.add(text)
}

// storeChunks writes the chunks that the store lacks.
func storeChunks(ctx context.Context, s *store.Store, chunks chunkSet) error {
	missing := maps.Clone(chunks)
	for _, e := range s.List(chunkPrefix) {
		delete(missing, e.Key[len(chunkPrefix):])
	}
	for len(missing) > 0 {
		var batch []store.Write
		size := 0
		for hash, data := range missing {
			size += len(data) + documentOverheadBytes
			if size > maxUploadBatchBytes {
				break
			}
			batch = append(batch, store.Write{Key: chunkPrefix + hash, Data: data, Encrypt: true, IncludeInBackup: true})
			delete(missing, hash)
		}
		if _, err := s.Write(ctx, batch...); err != nil {
			return err
		}
	}
	return nil
}

// documentReader is the store, or the documents of a backup.
type documentReader interface {
	Get(key string) (data []byte, revision uint64, err error)
}

// readChunks returns the concatenation of chunks, which must not exceed limit bytes.
func readChunks(s documentReader, hashes []string, limit int) (data []byte, err error) {
	for _, hash := range hashes {
		chunk, revision, err := s.Get(chunkPrefix + hash)
		switch {
		case err != nil:
			return nil, err
		case revision == 0:
			return nil, fmt.Errorf("shared configuration chunk %.12s is missing from the replicated state", hash)
		case len(data)+len(chunk) > limit:
			return nil, fmt.Errorf("the configuration version exceeds %d MB", bundle.MaxBytes>>20)
		}
		data = append(data, chunk...)
	}
	return data, nil
}

func readManifest(s documentReader, v *storedVersion) (m manifest, err error) {
	text, err := readChunks(s, v.Manifest, bundle.MaxBytes)
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	return m, err
}

// readBundle returns the files of a version, or nil if v is nil. It validates the stored data as untrusted input.
func readBundle(s documentReader, v *storedVersion) (*bundle.Bundle, error) {
	if v == nil {
		return nil, nil
	}
	m, err := readManifest(s, v)
	b := &bundle.Bundle{Dir: m.Dir, Main: m.Main, NodeDirs: m.NodeDirs}
	remaining := bundle.MaxBytes
	for i := 0; err == nil && i < len(m.Files); i++ {
		f := bundle.File{Name: m.Files[i].Name, Hidden: m.Files[i].Hidden}
		f.Data, err = readChunks(s, m.Files[i].Chunks, remaining)
		b.Files = append(b.Files, f)
		remaining = remaining - len(f.Data)
	}
	if err == nil {
		err = b.Validate()
	}
	if err != nil {
		return nil, fmt.Errorf("read a version of the shared configuration: %w", err)
	}
	return b, nil
}

// deleteUnusedChunks deletes one batch of the stored file chunks that no configuration version in catalog c refers to.
// The write is conditional on c's revision, so it cannot overlap a rollout; it also changes that revision, which
// triggers the next batch. Chunks newer than c are kept, because restoring a backup writes them before the catalog that
// refers to them.
func deleteUnusedChunks(ctx context.Context, s *store.Store, c *versionCatalog) error {
	used := map[string]bool{}
	for i := range c.Versions {
		m, err := readManifest(s, &c.Versions[i])
		if err != nil {
			return err
		}
		for _, f := range append(m.Files, manifestFile{Chunks: c.Versions[i].Manifest}) {
			for _, hash := range f.Chunks {
				used[hash] = true
			}
		}
	}
	var batch []store.Write
	for _, e := range s.List(chunkPrefix) {
		if !used[e.Key[len(chunkPrefix):]] && e.Revision < c.revision && len(batch) < maxUploadBatchBytes/documentOverheadBytes {
			batch = append(batch, store.Write{Key: e.Key, Delete: true})
		}
	}
	if batch == nil {
		return nil
	}
	return c.commit(ctx, s, batch...)
}
