package vip

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

func TestAddressOutlastsASlowRollback(t *testing.T) {
	t.Parallel()
	for _, hasOldProcess := range []bool{true, false} {
		eachHolder(t, 2, func(s *simNetwork, h *simHost) {
			h.agent.stopAndWait()
			privileged := h.agent.opts.Holder.(*VIPManager)
			s.withLock(func() { h.ready = false })
			s.running.Go(func() {
				privileged.AwaitRollback()
				privileged.Close()
			})
			time.Sleep(time.Second)
			want := s.hosts[1-h.id]
			if hasOldProcess {
				want = h
				if err := Retain(NewVIPManager(host.Simulated(h), s.addresses), 15*time.Second, nil); err != nil {
					s.t.Fatal(err)
				}
			}
			time.Sleep(8 * time.Second)
			s.start(h)
			s.withLock(func() { h.ready = true })
			s.expect("rejoined", 10*time.Second, 0, 0)
			s.checkOnly(want)
		})
	}
}
