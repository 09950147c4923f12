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

// SpliceFrom sends a head, of which sent tells how much went, and behind it n
// bytes that src receives, without copying these through the process, as long
// as the peer of s takes what comes. Between two arrivals as much time may pass
// as patience allows (0: any). Where the kernel gives no pipe, nothing is moved
// and nothing has failed.
func (s *Socket) SpliceFrom(head []byte, src *Socket, n int64, patience time.Duration) (sent int, done Splicing) {
	p, _ := pipes.Get().(*pipe)
	if p == nil {
		sent, done.Peer = s.Write(head)
		return sent, done
	}
	defer p.free()
	_, done.Source = src.withFD(func(fd uintptr) (int, error) { return 0, p.fill(fd, n) })
	if p.held > 0 {
		sent, done.Peer = s.writeHead(head)
	} else {
		sent, done.Peer = s.Write(head) // it does not wait for the body
	}
	for done.Source == nil && done.Peer == nil && done.Moved < n {
		if p.held == 0 {
			src.ReadWithin(Now(), patience)
			done.Source = p.awaitBytes(src, n-done.Moved)
			continue
		}
		var moved int
		moved, done.Peer = s.offer(p.drain)
		done.Moved += int64(moved)
		if done.Peer == nil && p.held > 0 {
			done.Rest, done.Peer = p.take()
			break
		}
	}
	return sent, done
}

// awaitBytes is fill, which waits for at least one byte.
func (p *pipe) awaitBytes(src *Socket, n int64) error {
	p.most = n
	if err := src.Serve(p.ready); err != nil {
		return err
	}
	return p.err
}

// filled is the callback of awaitBytes.
func (p *pipe) filled(fd uintptr) bool {
	p.err = p.fill(fd, p.most)
	return p.held > 0 || p.err != nil
}
