package certs

import (
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

type healthyNode struct{}

func (healthyNode) SelfCapabilities() capability.Set { return capability.All }

func (healthyNode) RunsCommittedConfig() bool { return true }

var wantedByACME = []*config.ACMECertificate{{ID: "a", Names: []string{"a.test"}}, {ID: "b", Names: []string{"b.test"}}}

// startInstaller starts a node's background work with a configuration that replaces one with the given certificate files.
func startInstaller(t *testing.T, s *store.Store, files ...*tls.Certificate) *previousCertificates {
	in := NewInstaller(s, tlsconfig.NewManagedStore(nil), nil)
	in.Sync()
	in.previous.keep(wantedByACME, files)
	go in.Run(t.Context())
	go in.previous.run(t.Context(), healthyNode{})
	synctest.Wait()
	return in.previous
}

func TestPreviousCertificateIsSharedUntilIssuance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := storetest.NewLog(t)
		s := l.NewNode(nil)
		putIssued(t, s, "a", validity{-9, -1}) // from an earlier use of ACME
		file := issue(t, validity{-1, 5})
		l.NoQuorum.Store(true)
		first := startInstaller(t, s, file)
		if !first.notAfter("a").Equal(file.Leaf.NotAfter) || !first.notAfter("b").IsZero() {
			t.Errorf("without a quorum, a is served until %v and b until %v", first.notAfter("a"), first.notAfter("b"))
		}

		joined := startInstaller(t, l.NewNode(nil))
		l.NoQuorum.Store(false)
		<-time.After(2 * previousSyncInterval)
		if !joined.notAfter("a").Equal(file.Leaf.NotAfter) {
			t.Error("a node that never had the files lacks the previous certificate")
		}

		putIssued(t, s, "a", validity{0, 9})
		<-time.After(2 * previousSyncInterval)
		if !first.notAfter("a").IsZero() || !joined.notAfter("a").IsZero() || s.List(previousDocumentPrefix) != nil {
			t.Errorf("the previous certificate remains after the issuance; stored: %v", s.List(previousDocumentPrefix))
		}
	})
}

func TestUnusedPreviousCertificateIsDeletedAfterADay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		p := startInstaller(t, s, issue(t, validity{-1, 90}))
		p.keep(nil, nil) // a rollback
		for _, want := range []int{1, 0} {
			<-time.After(previousRetention * 2 / 3)
			if got := s.List(previousDocumentPrefix); len(got) != want {
				t.Errorf("stored: %v, want %d", got, want)
			}
		}
	})
}
