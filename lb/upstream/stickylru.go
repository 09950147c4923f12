package upstream

// sessionLRU lists learned sessions in order of last use. Entries live in chunks that never move, so growth causes no
// long pauses, and contain no pointers, so the garbage collector does not scan them.
type sessionLRU struct {
	chunks [][]sessionEntry // index 0 is the list's sentinel; its next is the newest entry
	used   int32            // number of indexes ever allocated
	free   int32            // head of the free list, linked by next; 0 if empty
}

// sessionEntry is a list element, linked to the next newer and the next older one.
type sessionEntry struct {
	LearnedSession
	syncedSeen int64 // the Seen value last shared with other nodes, or 0
	prev, next int32
}

// chunkBits is log2 of the number of entries in a chunk.
const chunkBits = 9

func newSessionLRU() sessionLRU {
	return sessionLRU{chunks: [][]sessionEntry{make([]sessionEntry, 1<<chunkBits)}, used: 1}
}

func (o *sessionLRU) at(i int32) *sessionEntry { return &o.chunks[i>>chunkBits][i&(1<<chunkBits-1)] }

// newest and oldest return 0 if there is no session.
func (o *sessionLRU) newest() int32 { return o.at(0).next }
func (o *sessionLRU) oldest() int32 { return o.at(0).prev }

// alloc returns an unused index.
func (o *sessionLRU) alloc() int32 {
	if i := o.free; i != 0 {
		o.free = o.at(i).next
		return i
	}
	i := o.used
	if int(i>>chunkBits) == len(o.chunks) {
		o.chunks = append(o.chunks, make([]sessionEntry, 1<<chunkBits))
	}
	o.used++
	return i
}

// remove unlinks entry i and frees its index.
func (o *sessionLRU) remove(i int32) {
	o.unlink(i)
	*o.at(i) = sessionEntry{next: o.free}
	o.free = i
}

// link inserts entry i by its last use. That is nearly always at the front, or at the back when a whole table is
// imported. near is an entry at least as new from which to search, or 0.
func (o *sessionLRU) link(i, near int32) {
	e := o.at(i)
	if near != 0 && o.at(near).Seen < e.Seen {
		near = 0
	}
	after, last := near, o.oldest()
	for n := o.at(after).next; n != 0 && o.at(n).Seen > e.Seen; n = o.at(n).next {
		if o.at(last).Seen > e.Seen {
			after = last
			break
		}
		after, last = n, o.at(last).prev
	}
	before := o.at(after).next
	e.prev, e.next = after, before
	o.at(after).next, o.at(before).prev = i, i
}

func (o *sessionLRU) unlink(i int32) {
	e := o.at(i)
	o.at(e.prev).next, o.at(e.next).prev = e.next, e.prev
}
