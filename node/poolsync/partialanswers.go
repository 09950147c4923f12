package poolsync

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/store"
)

// If DNS lists a rotating part of a name's servers, a sticky upstream keeps the omitted ones as drain_removed would. Only the nodes that look
// the name up can see that, so they store it for the others.

const (
	// partialRemovalDelay is how long a server must be missing from a partial answer. By then all nodes know that they must keep it.
	partialRemovalDelay = 2 * time.Second
	// maxStoredPartialAnswers keeps the document below store.MaxWriteSize.
	maxStoredPartialAnswers = 500
)

// partialAnswer says for how long the servers that a name's answers omit are kept. The zero value means not at all.
type partialAnswer struct {
	KeepMS int64 `json:"keep_ms"`
	Until  int64 `json:"until"` // in Unix milliseconds; afterwards the answers count as complete
}

func (p partialAnswer) hasEnded() bool { return time.Now().UnixMilli() >= p.Until }

// partialAnswerSet holds a partialAnswer by queryKey.
type partialAnswerSet map[string]partialAnswer

// add merges another set into s, and drops what has ended.
func (s partialAnswerSet) add(other partialAnswerSet) {
	maps.DeleteFunc(s, func(_ string, p partialAnswer) bool { return p.hasEnded() })
	for key, p := range other {
		if !p.hasEnded() {
			s[key] = partialAnswer{KeepMS: max(s[key].KeepMS, p.KeepMS), Until: max(s[key].Until, p.Until)}
		}
	}
}

type storedPartialAnswers struct {
	Names partialAnswerSet `json:"names"`
}

var partialAnswersDocument = store.Document[storedPartialAnswers]{Key: "partial-answers", Version: 1}

// partialAnswers is what this node knows about partial answers. It is safe for concurrent use.
type partialAnswers struct {
	mu       sync.Mutex
	all      partialAnswerSet // not nil
	stored   partialAnswerSet
	revision uint64 // of stored
}

// note records that an answer to q was partial.
func (p *partialAnswers) note(q state.DNSQuery, keep time.Duration) {
	p.add(partialAnswerSet{queryKey(q): {KeepMS: keep.Milliseconds(), Until: time.Now().Add(2 * keep).UnixMilli()}})
}

func (p *partialAnswers) add(set partialAnswerSet) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all.add(set)
}

func (p *partialAnswers) clone() partialAnswerSet {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.all)
}

// keepTime returns how long to keep the servers that the answers to q omit, or 0 if they are complete.
func (p *partialAnswers) keepTime(q state.DNSQuery) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.all) == 0 {
		return 0
	}
	if answer := p.all[queryKey(q)]; !answer.hasEnded() {
		return time.Duration(answer.KeepMS) * time.Millisecond
	}
	return 0
}

// load adds the stored document if it has changed.
func (p *partialAnswers) load(documents *store.Store) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if documents.Revision(partialAnswersDocument.Key) == p.revision {
		return
	}
	stored, revision, _ := partialAnswersDocument.Read(documents) // without a readable document, the node relies on its own lookups
	p.stored = stored.Names
	p.revision = revision
	p.all.add(p.stored)
}

// unsaved returns what the stored document lacks. It may end a little earlier there, so that not every answer causes a write.
func (p *partialAnswers) unsaved() partialAnswerSet {
	p.mu.Lock()
	defer p.mu.Unlock()
	unsaved := maps.Clone(p.all)
	maps.DeleteFunc(unsaved, func(key string, own partialAnswer) bool {
		stored := p.stored[key]
		return own.hasEnded() || (stored.KeepMS >= own.KeepMS && stored.Until >= own.Until-own.KeepMS/2)
	})
	return unsaved
}

// save stores what the document lacks. The next call repeats a write that fails.
func (p *partialAnswers) save(ctx context.Context, documents *store.Store) {
	unsaved := p.unsaved()
	if len(unsaved) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, _ = partialAnswersDocument.Update(ctx, documents, func(stored *storedPartialAnswers) ([]store.Write, error) {
		names := partialAnswerSet{}
		names.add(stored.Names)
		for key, answer := range unsaved {
			if _, isStored := names[key]; isStored || len(names) < maxStoredPartialAnswers {
				names.add(partialAnswerSet{key: answer})
			}
		}
		if maps.Equal(names, stored.Names) {
			return nil, store.ErrUnchanged
		}
		stored.Names = names
		return nil, nil
	})
}
