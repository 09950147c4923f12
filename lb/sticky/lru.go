package sticky

// sessionLRU lists learned sessions in order of last use. Entries live in chunks that never move, so growth causes no
// long pauses, and contain no pointers, so the garbage collector does not scan them.
type sessionLRU struct {
	chunks       [][]sessionEntry // entry 0 is the list's sentinel and links to the newest and oldest entries
	numAllocated int32            // number of entries ever allocated, including those now free
	freeHead     int32            // first free entry, or 0; free entries are linked through their older field
}

// sessionEntry is a list element, linked to the next newer and the next older one.
type sessionEntry struct {
	Session
	replicatedLastUseTime int64 // the session's last-use time as last sent to or received from other nodes, or 0
	newer, older          int32
}

// log2EntriesPerChunk is log2 of the number of entries in a chunk.
const log2EntriesPerChunk = 9

func newSessionLRU() sessionLRU {
	return sessionLRU{chunks: [][]sessionEntry{make([]sessionEntry, 1<<log2EntriesPerChunk)}, numAllocated: 1}
}

func (o *sessionLRU) at(i int32) *sessionEntry {
	return &o.chunks[i>>log2EntriesPerChunk][i&(1<<log2EntriesPerChunk-1)]
}

// newest returns the index of the most recently used session, or 0 if there is none.
func (o *sessionLRU) newest() int32 { return o.at(0).older }
func (o *sessionLRU) oldest() int32 { return o.at(0).newer }

// alloc returns an unused index.
func (o *sessionLRU) alloc() int32 {
	if i := o.freeHead; i != 0 {
		o.freeHead = o.at(i).older
		return i
	}
	i := o.numAllocated
	if int(i>>log2EntriesPerChunk) == len(o.chunks) {
		o.chunks = append(o.chunks, make([]sessionEntry, 1<<log2EntriesPerChunk))
	}
	o.numAllocated++
	return i
}

// remove unlinks entry i and frees its index.
func (o *sessionLRU) remove(i int32) {
	o.unlink(i)
	*o.at(i) = sessionEntry{older: o.freeHead}
	o.freeHead = i
}

// insertByLastUse inserts entry i into the list in order of last use: nearly always at the front, or at the back when a
// whole table is imported. near is a search hint, or 0: the index of an entry at least as recent.
func (o *sessionLRU) insertByLastUse(i, near int32) {
	e := o.at(i)
	if near != 0 && o.at(near).Seen < e.Seen {
		near = 0
	}
	after := near
	last := o.oldest()
	for n := o.at(after).older; n != 0 && o.at(n).Seen > e.Seen; n = o.at(n).older {
		if o.at(last).Seen > e.Seen {
			after = last
			break
		}
		after = n
		last = o.at(last).newer
	}
	before := o.at(after).older
	e.newer = after
	e.older = before
	o.at(after).older = i
	o.at(before).newer = i
}

func (o *sessionLRU) unlink(i int32) {
	e := o.at(i)
	o.at(e.newer).older = e.older
	o.at(e.older).newer = e.newer
}
