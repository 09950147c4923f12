package datagram

// mostWaiting bounds the bytes that newcomers' datagrams take; what exceeds it is dropped, as it would be by a full socket.
const mostWaiting = 1 << 20

// waiting are datagrams of clients without a flow, which have none yet because others are served first.
type waiting struct {
	from  []newcomer
	bytes []byte
	done  int            // of from, the first that is not taken
	last  map[client]int // of from, the last of each
}

type newcomer struct {
	client
	begin, end int // in bytes
	behind     int // of from, the next of the same client; 0: there is none
	taken      bool
}

func (w *waiting) any() bool { return w.done < len(w.from) }

func (w *waiting) add(from *client, data []byte) {
	if !w.any() {
		*w = waiting{from: w.from[:0], bytes: w.bytes[:0], last: map[client]int{}}
	}
	if len(w.bytes)+len(data) > mostWaiting || len(w.from) >= mostWaiting/256 {
		return
	}
	if before, ok := w.last[*from]; ok {
		w.from[before].behind = len(w.from)
	}
	w.last[*from] = len(w.from)
	begin := len(w.bytes)
	w.bytes = append(w.bytes, data...)
	w.from = append(w.from, newcomer{client: *from, begin: begin, end: len(w.bytes)})
}

// next takes the datagram that came first, valid until the next add, or nil.
func (w *waiting) next() *newcomer {
	if !w.any() {
		if w.from != nil {
			*w = waiting{} // a flood is rare
		}
		return nil
	}
	return w.take(w.done)
}

// behind takes the next datagram of the same client, or nil.
func (w *waiting) behind(n *newcomer) *newcomer {
	if n.behind == 0 {
		return nil
	}
	return w.take(n.behind)
}

func (w *waiting) take(i int) *newcomer {
	for w.from[i].taken = true; w.any() && w.from[w.done].taken; {
		w.done++
	}
	return &w.from[i]
}

func (w *waiting) data(n *newcomer) []byte { return w.bytes[n.begin:n.end] }
