package store

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/consensus/state"
)

// Archive holds the documents of a backup. The JSON names are part of the backup format.
type Archive struct {
	// WrappedKeys are copies of the random key that encrypts the confidential documents, each encrypted with one
	// cluster secret. A standalone node writes none, and encrypts nothing.
	WrappedKeys [][]byte           `json:"wrapped_keys,omitempty"`
	Documents   []ArchivedDocument `json:"list"` // in the order in which they were written
}

// ArchivedDocument is one document of an Archive.
type ArchivedDocument struct {
	Key          string `json:"key"`
	Data         []byte `json:"data"`
	Confidential bool   `json:"confidential,omitempty"`
}

// wrappedKeyAAD is the AEAD associated data used when encrypting a backup's key.
const wrappedKeyAAD = "backup key"

// Export returns the documents of st that belong in a backup, or nil if there are none. The archive can be decrypted
// with either the active cluster secret or the one in the configured secret file: after a rotation they differ until
// the operator replaces that file, and a rebuilt cluster starts with the file.
func (s *Store) Export(st *state.State) (*Archive, error) {
	a := &Archive{}
	archiveKey := make([]byte, keySize)
	_, _ = rand.Read(archiveKey) // rand.Read never returns an error
	if keys := s.encryptionKeys(st); len(keys) > 0 {
		for _, key := range slices.CompactFunc([][]byte{keys[0], s.configuredSecret.DocumentEncryptionKey()}, bytes.Equal) {
			a.WrappedKeys = append(a.WrappedKeys, encrypt(key, archiveKey, wrappedKeyAAD))
		}
	}
	for key, doc := range st.Documents("") {
		if !doc.Backup {
			continue
		}
		data, err := s.plaintext(st, key)
		if err != nil {
			return nil, err
		}
		if doc.Confidential && len(a.WrappedKeys) > 0 {
			data = encrypt(archiveKey, data, key)
		}
		a.Documents = append(a.Documents, ArchivedDocument{key, data, doc.Confidential})
	}
	if len(a.Documents) == 0 {
		return nil, nil
	}
	slices.SortStableFunc(a.Documents, func(x, y ArchivedDocument) int {
		return cmp.Compare(st.Document(x.Key).Revision, st.Document(y.Key).Revision)
	})
	return a, nil
}

// Import is the plan to restore the documents of an archive. Their owners may adjust it. Existing documents that it lacks are
// kept: deleting a certificate issued after the backup would break TLS for its site.
type Import struct {
	store  *Store
	base   *state.State // the state on which the plan is based
	writes map[string]Write
	order  []string // the original order, so that a document never precedes those that it refers to
	last   []string
}

// PlanImport decrypts an archive, which may be nil.
func (s *Store) PlanImport(a *Archive) (*Import, error) {
	st := s.log.State()
	plan := &Import{store: s, base: st, writes: map[string]Write{}}
	if a == nil {
		return plan, nil
	}
	var archiveKeys [][]byte
	for _, wrapped := range a.WrappedKeys {
		if key, ok := decrypt(s.allEncryptionKeys(st), wrapped, wrappedKeyAAD); ok {
			archiveKeys = append(archiveKeys, key)
		}
	}
	if len(a.WrappedKeys) > 0 && len(archiveKeys) == 0 {
		return nil, errors.New("the backup's certificates and other documents are encrypted with a cluster secret " +
			"that this node does not have; start the cluster with that secret")
	}
	for _, doc := range a.Documents {
		data := doc.Data
		ok := true
		if doc.Confidential && len(a.WrappedKeys) > 0 {
			data, ok = decrypt(archiveKeys, doc.Data, doc.Key)
		}
		if !ok || doc.Key == "" || len(data) > MaxWriteSize {
			return nil, fmt.Errorf("document %q of the backup is invalid", doc.Key)
		}
		plan.Put(Write{Key: doc.Key, Data: data, Encrypt: doc.Confidential, IncludeInBackup: true})
	}
	return plan, nil
}

// Get is like Store.Get for the documents that the plan stores. Their revision is 1, and it never fails.
func (p *Import) Get(key string) (data []byte, revision uint64, err error) {
	if w, ok := p.writes[key]; ok && !w.Delete {
		return w.Data, 1, nil
	}
	return nil, 0, nil
}

// Keys returns the keys with a prefix of the documents that the plan stores.
func (p *Import) Keys(prefix string) []string {
	return slices.DeleteFunc(slices.Clone(p.order), func(key string) bool {
		_, revision, _ := p.Get(key)
		return revision == 0 || !strings.HasPrefix(key, prefix)
	})
}

// Put adds a write to the plan, in place of any other for that document.
func (p *Import) Put(w Write) {
	if _, known := p.writes[w.Key]; !known {
		p.order = append(p.order, w.Key)
	}
	p.writes[w.Key] = w
}

// Skip leaves a document as it is.
func (p *Import) Skip(key string) { delete(p.writes, key) }

// WriteLast defers a document that changes what clients get. All such documents are written together, if they fit into one Write.
func (p *Import) WriteLast(key string) { p.last = append(p.last, key) }

// Batches returns the writes of the documents that differ. Each fails with ErrConflict if its document has changed since PlanImport.
func (p *Import) Batches() [][]Write {
	first := slices.DeleteFunc(slices.Clone(p.order), func(key string) bool { return slices.Contains(p.last, key) })
	return append(SplitWrites(p.changes(first)), SplitWrites(p.changes(p.last))...)
}

func (p *Import) changes(keys []string) (writes []Write) {
	for _, key := range keys {
		w, planned := p.writes[key]
		revision := p.base.Document(key).Revision
		unchanged := revision == 0
		if !w.Delete {
			current, err := p.store.plaintext(p.base, key)
			unchanged = revision != 0 && err == nil && bytes.Equal(current, w.Data)
		}
		if planned && !unchanged {
			writes = append(writes, w.If(revision))
		}
	}
	return writes
}

// RestoreAdjuster is a feature whose documents are not restored exactly as a backup has them.
type RestoreAdjuster interface {
	// AdjustRestore edits the plan, after the features that precede it in the node's list. It may be called several times for one restore.
	AdjustRestore(plan *Import) (warnings []string, err error)
}
