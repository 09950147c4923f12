package wire

import "time"

// This file saves an eighth of what a reply of 100 KB costs over plain HTTP/1
// (get-100k of the bench). It stands behind SpliceFrom, which may as well move
// nothing: then bodies are read and written like others.

// Splicing is how SpliceFrom ended.
type Splicing struct {
	Moved int64 // bytes that reached the peer
	// Rest are bytes that src has delivered and the peer did not take at once;
	// the splicing stopped there. Void at the next use of the socket.
	Rest []byte
	// Source and Peer tell which side failed, if one did.
	Source, Peer error
}

// SpliceFrom moves n bytes that src receives to the peer of s, without copying them
// through the process, as long as that takes what comes. Between two arrivals as
// much time may pass as patience allows (0: any). Where the kernel gives no pipe,
// nothing is moved and nothing has failed.
func (s *Socket) SpliceFrom(src *Socket, n int64, patience time.Duration) (done Splicing) {
	p, _ := pipes.Get().(*pipe)
	if p == nil {
		return done
	}
	defer p.free()
	for done.Moved < n && done.Peer == nil && done.Rest == nil {
		src.ReadWithin(Now(), patience)
		if done.Source = p.fill(src, n-done.Moved); done.Source != nil {
			break
		}
		var moved int
		moved, done.Peer = s.offer(p.spliceTo)
		done.Moved += int64(moved)
		if done.Peer == nil && p.held > 0 {
			done.Rest, done.Peer = p.take()
		}
	}
	return done
}
