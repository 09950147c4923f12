package datagram

// maxBacklogBytes limits the size of the backlog. Further datagrams are dropped, as by a full socket buffer.
const maxBacklogBytes = 1 << 20

// backlog queues datagrams from clients without a flow while existing flows are served first.
type backlog struct {
	entries []backlogEntry
	bytes   []byte
	head    int               // index of the first unconsumed entry
	last    map[clientKey]int // index of each client's last entry
}

type backlogEntry struct {
	clientKey
	begin, end int // offsets in backlog.bytes
	next       int // index of the same client's next entry, or 0
	consumed   bool
}

func (w *backlog) nonEmpty() bool { return w.head < len(w.entries) }

func (w *backlog) add(from *clientKey, data []byte) {
	if !w.nonEmpty() {
		*w = backlog{entries: w.entries[:0], bytes: w.bytes[:0], last: map[clientKey]int{}}
	}
	if len(w.bytes)+len(data) > maxBacklogBytes || len(w.entries) >= maxBacklogBytes/256 {
		return
	}
	if before, ok := w.last[*from]; ok {
		w.entries[before].next = len(w.entries)
	}
	w.last[*from] = len(w.entries)
	begin := len(w.bytes)
	w.bytes = append(w.bytes, data...)
	w.entries = append(w.entries, backlogEntry{clientKey: *from, begin: begin, end: len(w.bytes)})
}

// next dequeues the oldest datagram, or returns nil. The result is valid until the next add.
func (w *backlog) next() *backlogEntry {
	if !w.nonEmpty() {
		if w.entries != nil {
			*w = backlog{} // free the memory; floods are rare
		}
		return nil
	}
	return w.consume(w.head)
}

// nextOfClient dequeues the same client's next datagram, or returns nil.
func (w *backlog) nextOfClient(n *backlogEntry) *backlogEntry {
	if n.next == 0 {
		return nil
	}
	return w.consume(n.next)
}

func (w *backlog) consume(i int) *backlogEntry {
	for w.entries[i].consumed = true; w.nonEmpty() && w.entries[w.head].consumed; {
		w.head++
	}
	return &w.entries[i]
}

func (w *backlog) data(n *backlogEntry) []byte { return w.bytes[n.begin:n.end] }
