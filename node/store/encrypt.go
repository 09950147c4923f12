package store

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/transport"
)

const (
	keySize = 32
	// keyHistoryDocumentName is the document that holds the encryption keys derived from all cluster secrets so far,
	// concatenated, so that a backup from before a rotation can still be restored. The keys do not reveal the secrets.
	keyHistoryDocumentName = "store/keys"
	reencryptInterval      = time.Second // delay between re-encryption attempts
)

// activeSecretID returns the ID of the active cluster secret, or 0 if that is the configured one.
func activeSecretID(st *state.State) uint16 {
	for _, k := range st.KeyRing(state.ClusterSecretRing) {
		if k.State == state.KeyActive {
			return k.ID
		}
	}
	return 0
}

// encryptionKeys returns the keys that may have encrypted a document. The first one encrypts. A standalone node has none.
func (s *Store) encryptionKeys(st *state.State) [][]byte {
	if s.configuredSecret == nil {
		return nil
	}
	keys := [][]byte{s.configuredSecret.DocumentEncryptionKey()}
	for _, k := range st.KeyRing(state.ClusterSecretRing) {
		secret, err := transport.SecretFromBytes(k.Secret)
		switch {
		case err != nil: // cannot happen: the ring only accepts keys of the right size
		case k.State == state.KeyActive:
			keys = slices.Insert(keys, 0, secret.DocumentEncryptionKey())
		default:
			keys = append(keys, secret.DocumentEncryptionKey())
		}
	}
	return keys
}

// allEncryptionKeys returns the keys of the current and of all earlier cluster secrets, without duplicates.
func (s *Store) allEncryptionKeys(st *state.State) [][]byte {
	history, _ := s.plaintext(st, keyHistoryDocumentName) // ignore the error: without the key history, only the current keys are returned
	keys := slices.AppendSeq(s.encryptionKeys(st), slices.Chunk(history, keySize))
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// newAEAD returns AES-256-GCM with random nonces, or nil if the key has the wrong size.
func newAEAD(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil
	}
	aead, _ := cipher.NewGCMWithRandomNonce(block) // fails only for ciphers other than AES
	return aead
}

// encrypt encrypts a document and binds the ciphertext to its name, so that it cannot be passed off as another
// document.
func encrypt(key, plaintext []byte, name string) []byte {
	return newAEAD(key).Seal(nil, nil, plaintext, []byte(name))
}

// decrypt decrypts a document with the first key that works, and reports whether any did.
func decrypt(keys [][]byte, ciphertext []byte, name string) ([]byte, bool) {
	for _, key := range keys {
		if aead := newAEAD(key); aead != nil {
			if plaintext, err := aead.Open(nil, nil, ciphertext, []byte(name)); err == nil {
				return plaintext, true
			}
		}
	}
	return nil, false
}

// plaintext returns the data of a document, or nil if it does not exist.
func (s *Store) plaintext(st *state.State, key string) ([]byte, error) {
	doc := st.Document(key)
	if !doc.Encrypted {
		return doc.Data, nil
	}
	data, ok := decrypt(s.encryptionKeys(st), doc.Data, key)
	if !ok {
		return nil, fmt.Errorf(`%w %q: it was encrypted with another cluster secret; `+
			`put that secret back, and change it only with "weir cluster keys rotate secret"`, ErrDecrypt, key)
	}
	return data, nil
}

// isStale reports whether a confidential document of st is not encrypted with the active secret.
func isStale(st *state.State, doc *state.Document) bool {
	return !doc.Encrypted || doc.SecretID != activeSecretID(st)
}

// mayNeedReencryption reports whether documentsToReencrypt can find something in st, given that it found nothing in previous. It
// saves each write a visit of all documents.
func (s *Store) mayNeedReencryption(st, previous *state.State) (may bool) {
	if s.configuredSecret == nil {
		return false
	}
	if activeSecretID(st) != activeSecretID(previous) {
		return true
	}
	if st.DocumentsUnchangedSince(previous) {
		return false
	}
	may = isStale(st, new(st.Document(keyHistoryDocumentName)))
	st.DiffDocuments(previous, func(_ string, doc *state.Document) {
		if doc != nil && doc.Confidential && isStale(st, doc) {
			may = true
		}
	})
	return may
}

// documentsToReencrypt returns the store keys of the confidential documents that need re-encryption with the active secret.
// keyHistoryDocumentName comes first, and is included if it is missing.
func (s *Store) documentsToReencrypt(st *state.State) (stale []string) {
	if s.configuredSecret == nil {
		return nil
	}
	anyConfidential := false
	for key, doc := range st.Documents("") {
		anyConfidential = anyConfidential || doc.Confidential
		if doc.Confidential && isStale(st, doc) && key != keyHistoryDocumentName {
			stale = append(stale, key)
		}
	}
	if anyConfidential && isStale(st, new(st.Document(keyHistoryDocumentName))) {
		stale = slices.Insert(stale, 0, keyHistoryDocumentName)
	}
	return stale
}

// reencryptLoop runs until all confidential documents are encrypted with the active secret. Every node runs it, so that
// a new leader continues the work. Meanwhile the state machine refuses to drop the old secret.
func (s *Store) reencryptLoop(ctx context.Context) {
	for logged := false; ; {
		if s.IsRaftLeader() {
			if err := s.reencrypt(ctx); err != nil && !logged && !errors.Is(err, ErrConflict) && ctx.Err() == nil {
				logged = true
				s.logError(fmt.Errorf("cannot encrypt documents with the current cluster secret, retrying: %w", err))
			}
		}
		if s.finishReencrypting(ctx) {
			return
		}
		select {
		case <-time.After(reencryptInterval):
		case <-ctx.Done():
		}
	}
}

// finishReencrypting reports whether reencryptLoop can end, and if so, lets OnState start another.
func (s *Store) finishReencrypting(ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		s.lastState = &state.State{} // reset, so that OnState checks for re-encryption again if the Raft log is reopened
	} else if len(s.documentsToReencrypt(s.log.State())) > 0 {
		return false
	}
	s.reencrypting = false
	return true
}

// reencrypt re-encrypts, with the active cluster secret, the documents still encrypted with an older one. A document
// that cannot be decrypted does not block the others.
func (s *Store) reencrypt(ctx context.Context) (decryptErr error) {
	st := s.log.State()
	var writes []Write
	for _, key := range s.documentsToReencrypt(st) {
		data, err := s.plaintext(st, key)
		if err != nil {
			decryptErr = err
			continue
		}
		if key == keyHistoryDocumentName {
			data = slices.Concat(s.allEncryptionKeys(st)...)
		}
		doc := st.Document(key)
		writes = append(writes, Write{Key: key, Data: data, Encrypt: true, IncludeInBackup: doc.Backup, IfRevision: &doc.Revision})
	}
	for _, group := range SplitWrites(writes) {
		var batch state.Batch
		for _, w := range group {
			change := s.toChange(st, w)
			change.KeepRevision = true
			batch = append(batch, change)
		}
		if _, err := s.commit(ctx, state.Command{Change: &batch}); err != nil {
			return err
		}
	}
	return decryptErr
}
