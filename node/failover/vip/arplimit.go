package vip

import (
	"math"
	"slices"
	"sync"
	"time"
)

// With Dynamic ARP Inspection, Cisco switches by default disable a port that receives more than defaultARPRate ARP packets a second. That
// is enough for maxAddressesAtDefaultRate, so it applies to them without "arp_rate=".
const (
	defaultARPRate            = 15
	maxAddressesAtDefaultRate = 2
)

// An interface sends a kind of frame only while its probes and announcements of the last second are this far below the rate. The rest is
// for more urgent kinds, the gateway probes and the kernel's replies.
const (
	urgentReserve    = 5 // conflict probes and first announcements
	replyFormReserve = 7 // the second form of a first announcement
	periodicReserve  = 9 // probes for held addresses and repeated announcements
)

// frameKind classifies the frames in a frameWindow.
type frameKind uint8

const (
	addressFrame frameKind = iota // a probe or first announcement for a virtual IP
	repeatedAnnouncement
	gatewayFrame
	kernelReply // to another host's probe
	frameKinds
)

// frameWindow counts the frames that an interface has sent in the last second. It is safe for concurrent use.
type frameWindow struct {
	mu     sync.Mutex
	sentAt [frameKinds][]time.Time
}

// maxCountedFrames bounds a frameWindow when other hosts flood the network with probes. It is the highest "arp_rate=".
const maxCountedFrames = 10_000

func (f *frameWindow) add(kind frameKind) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(kind)
	if len(f.sentAt[kind]) < maxCountedFrames {
		f.sentAt[kind] = append(f.sentAt[kind], time.Now())
	}
}

func (f *frameWindow) count(kinds ...frameKind) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, kind := range kinds {
		f.expire(kind)
		n += len(f.sentAt[kind])
	}
	return n
}

func (f *frameWindow) expire(kind frameKind) {
	times := f.sentAt[kind]
	first := slices.IndexFunc(times, func(t time.Time) bool { return time.Since(t) < time.Second })
	if first < 0 {
		first = len(times)
	}
	f.sentAt[kind] = times[first:]
}

// arpLimit is the limit on the ARP packets of an interface. The zero value is no limit.
type arpLimit struct {
	rate      int // the interface sends fewer packets than this in any second
	addresses int // its IPv4 virtual IPs
}

// arpLimitOn returns the limit of an interface.
func (m *VIPManager) arpLimitOn(ifIndex int) (limit arpLimit) {
	for i := range m.vips {
		v := &m.vips[i]
		if v.Cloud || v.Addr().Is6() || m.localStates[i].iface.Index != ifIndex {
			continue
		}
		limit.addresses++
		if v.ARPRate != 0 && (limit.rate == 0 || v.ARPRate < limit.rate) {
			limit.rate = v.ARPRate
		}
	}
	if limit.rate == 0 && limit.addresses <= maxAddressesAtDefaultRate {
		limit.rate = defaultARPRate
	}
	return limit
}

// arpLimitOf returns the limit that applies to virtual IP i.
func (m *VIPManager) arpLimitOf(i int) arpLimit {
	if m.vips[i].Addr().Is6() {
		return arpLimit{}
	}
	return m.arpLimitOn(m.localStates[i].iface.Index)
}

func (l arpLimit) isSet() bool { return l.rate != 0 }

// hasManyAddresses reports whether there is a limit, and more addresses than the default one is meant for.
func (l arpLimit) hasManyAddresses() bool {
	return l.isSet() && l.addresses > maxAddressesAtDefaultRate
}

// room returns how many probes and announcements w may send now, if it must leave a reserve.
func (l arpLimit) room(w *recordingProbeConn, reserve int) int {
	if !l.isSet() {
		return math.MaxInt32
	}
	return l.rate - reserve - w.sent.count(addressFrame, repeatedAnnouncement)
}

// allows reports whether w may send a frame that can wait. Such a frame also gives way if the gateway probes and the kernel's replies
// leave no more than margin.
func (l arpLimit) allows(w *recordingProbeConn, reserve, margin int) bool {
	if !l.isSet() {
		return true
	}
	total := w.sent.count(addressFrame, repeatedAnnouncement, gatewayFrame)
	if replies := w.sent.count(kernelReply); replies < l.rate { // more come from a host that heeds no limit
		total += replies
	}
	return l.room(w, reserve) > 0 && total < l.rate-margin
}

func (l arpLimit) allowsUrgent(w *recordingProbeConn) bool { return l.allows(w, urgentReserve, 3) }

func (l arpLimit) allowsReplyForm(w *recordingProbeConn) bool {
	return l.allows(w, replyFormReserve, 4)
}

func (l arpLimit) allowsPeriodic(w *recordingProbeConn) bool { return l.allows(w, periodicReserve, 4) }
