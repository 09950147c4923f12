package quicserver

import (
	"crypto/rand"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// A stateless reset (RFC 9000, 10.3) makes a client reconnect at once instead of after its idle timeout. It also reveals
// the token with which anyone can end that connection (21.11), so it is sent only if no live process can own it:
//
//   - The key for a virtual IP is the same on all nodes, but differs from that of any other address. A packet for that
//     key arrives only on the node that holds the IP.
//   - Any other address may be on several hosts at once (anycast), so its key is specific to this host.
//   - A process of this host is alive for as long as its relay socket exists.

const (
	resetTokenLen        = 16
	minStatelessResetLen = 21 // RFC 9000, 10.3
	maxStatelessResetLen = 43

	maxProcessAliveChecksPerSec = 100 // limits how often processLivenessChecker tests whether another weir process is running
	maxKnownDeadProcesses       = 1024
)

// resetKey derives the stateless reset key from secret. The key is specific to the virtual IP in settings, if there is
// one, and otherwise to this host.
func (s *Server) resetKey(secret Secret, settings *Settings) Secret {
	if settings.VirtualIP.IsValid() {
		return deriveSecret(secret, "weir quic reset key for "+settings.VirtualIP.String())
	}
	return deriveSecret(secret, "weir quic reset key on "+s.hostID())
}

// readHostID returns an ID of this host's current boot and network namespace. Only processes with the same ID can reach
// each other's QUIC relay sockets.
func readHostID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, linkErr := os.Readlink("/proc/self/ns/net")
	if err != nil || linkErr != nil {
		return rand.Text()
	}
	return string(boot) + namespace
}

// maybeSendStatelessReset sends a stateless reset, if that is safe, for a short-header packet that belongs to no local endpoint and
// no linked process.
func (s *Server) maybeSendStatelessReset(k *socket, p *packet, id connID) {
	size := min(p.size-1, maxStatelessResetLen) // a stateless reset must be smaller than the packet that triggered it, or two endpoints could loop
	if size < minStatelessResetLen {
		return
	}
	_, settings, secrets := s.settingsFor(k, p)
	for _, secret := range secrets {
		key := s.resetKey(secret, &settings)
		if !id.matchesResetKey(key) || (id.process() != s.id && !s.processLiveness.isDead(id.process())) {
			continue
		}
		// token is the stateless reset token that quic-go sent to the client for this connection ID.
		reset := make([]byte, size)
		token := deriveSecret(key, string(id[:]))
		rand.Read(reset) // crypto/rand.Read never fails
		reset[0] = reset[0]&^longHeaderBit | fixedBit
		copy(reset[size-resetTokenLen:], token[:])
		_ = k.send(reset, k.appendSourceAddr(nil, p.local), p.remote) // errors are ignored: the client's next packet triggers another reset
		return
	}
}

// processLivenessChecker detects which weir processes on this host have exited. Its checks are rate limited.
type processLivenessChecker struct {
	mu             sync.Mutex
	dead           map[processID]bool
	checksInWindow int // liveness checks made in the one-second window that began at windowStart
	windowStart    time.Time
}

// isDead reports whether the process with this ID is definitely not running on this host.
func (r *processLivenessChecker) isDead(id processID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead[id] {
		return true
	}
	if time.Since(r.windowStart) > time.Second {
		r.checksInWindow = 0
		r.windowStart = time.Now()
	}
	r.checksInWindow++
	if r.checksInWindow > maxProcessAliveChecksPerSec {
		return false
	}
	conn, err := net.DialUnix(relayNetwork, nil, relayAddr(id))
	if err == nil {
		_ = conn.Close() // nothing was written, so a Close error does not matter
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return false
	}
	if r.dead == nil || len(r.dead) == maxKnownDeadProcesses {
		r.dead = map[processID]bool{}
	}
	r.dead[id] = true
	return true
}
