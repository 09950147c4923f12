package store

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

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

// PlanImport returns the batches of writes that restore an archive, which may be nil. They keep the original order, so
// that a document never precedes those that it refers to. Existing documents that the archive lacks are kept: deleting
// a certificate issued after the backup would break TLS for its site.
func (s *Store) PlanImport(a *Archive) ([][]Write, error) {
	if a == nil {
		return nil, nil
	}
	st := s.log.State()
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
	var writes []Write
	for _, doc := range a.Documents {
		data := doc.Data
		ok := true
		if doc.Confidential && len(a.WrappedKeys) > 0 {
			data, ok = decrypt(archiveKeys, doc.Data, doc.Key)
		}
		if !ok || doc.Key == "" || len(data) > MaxWriteSize {
			return nil, fmt.Errorf("document %q of the backup is invalid", doc.Key)
		}
		if current, err := s.plaintext(st, doc.Key); err != nil || st.Document(doc.Key).Revision == 0 || !bytes.Equal(current, data) {
			writes = append(writes, Write{Key: doc.Key, Data: data, Encrypt: doc.Confidential, IncludeInBackup: true})
		}
	}
	return SplitWrites(writes), nil
}
