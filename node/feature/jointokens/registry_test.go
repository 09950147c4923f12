package jointokens

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store/storetest"
)

// testCluster is the registries of three nodes.
type testCluster struct {
	t       *testing.T
	log     *storetest.Log
	nodes   []*registry
	current generation
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, log: storetest.NewLog(t), current: generation{CAKey: []byte("first")}}
	for range 3 {
		c.nodes = append(c.nodes, &registry{store: c.log.NewNode(nil), generation: func() generation { return c.current }})
	}
	return c
}

func (c *testCluster) add(id, requestID string) error {
	token := Token{ID: id, Expires: time.Now().Add(time.Hour)}
	return c.nodes[0].add(c.t.Context(), record{Token: token, generation: c.current, RequestID: requestID})
}

func (c *testCluster) redeem(id, claim string) error {
	return c.nodes[1].redeem(c.t.Context(), id, claim, "lb2", "192.0.2.2")
}

func (c *testCluster) revoke(id string) error {
	_, err := c.nodes[2].revoke(c.t.Context(), id)
	return err
}

// expect checks that err contains want, or is nil if want is empty.
func (c *testCluster) expect(err error, want string) {
	c.t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		c.t.Errorf("got %v, want %q", err, want)
	}
}

func TestOneOfConcurrentRedemptionsSucceeds(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	c.expect(c.add("a", "1"), "")
	var succeeded atomic.Int32
	var joins sync.WaitGroup
	for i := range 12 {
		joins.Go(func() {
			if err := c.nodes[i%3].redeem(t.Context(), "a", fmt.Sprint(i), "lb2", ""); err == nil {
				succeeded.Add(1)
			} else {
				c.expect(err, "already used")
			}
		})
	}
	joins.Wait()
	if succeeded.Load() != 1 {
		t.Errorf("%d have succeeded", succeeded.Load())
	}
}

func TestEndOfToken(t *testing.T) {
	t.Parallel()
	for want, end := range map[string]func(*testCluster){
		"revoked":         func(c *testCluster) { c.expect(c.revoke("a"), "") },
		"expired":         func(*testCluster) { time.Sleep(time.Hour) },               // simulated
		"no longer known": func(*testCluster) { time.Sleep(2*time.Hour + retention) }, // simulated
		"rotation":        func(c *testCluster) { c.current.CAKey = []byte("second") },
		"recovery":        func(c *testCluster) { c.current.Epoch++ },
		"no quorum":       func(c *testCluster) { c.log.NoQuorum.Store(true) },
	} {
		for _, earlierUses := range []int{0, 2} {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t)
				c.expect(c.add("a", "1"), "")
				for range earlierUses {
					c.expect(c.redeem("a", "claim"), "")
				}
				end(c)
				c.expect(c.redeem("a", "claim"), want)
			})
		}
	}
}

func TestRepeatedRequestLeavesOneOpenToken(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	c.expect(c.add("a", "1"), "")
	c.expect(c.add("b", "1"), "")
	c.expect(c.redeem("a", "claim"), "revoked")
	c.expect(c.redeem("b", "claim"), "")
	c.expect(c.add("c", "1"), "which was used")
}

func TestTokensAreLimited(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	var full records
	for i := range maxClosedTokens + MaxOpenTokens {
		token := Token{ID: fmt.Sprint(i), Expires: time.Now().Add(time.Hour)}
		full.Tokens = append(full.Tokens, record{Token: token, generation: c.current, Revoked: i >= MaxOpenTokens})
	}
	_, err := c.nodes[0].store.Write(t.Context(), document().Put(&full))
	c.expect(err, "")
	c.expect(c.add("a", "1"), "limit of 100")
	c.expect(c.revoke("5"), "")
	c.expect(c.add("a", "1"), "")
	if list, _ := c.nodes[1].list(); len(list) != len(full.Tokens) || list[0].State != StateOpen {
		t.Errorf("%d tokens remain, the first is %+v", len(list), list[0])
	}
	if err := c.revoke("5"); admin.CodeOf(err) != admin.TokenNotFound {
		t.Errorf("the oldest token that is not open: got %v", err)
	}
}

func FuzzDecodeRequest(f *testing.F) {
	f.Add([]byte(`{"redeem":true,"node":"lb2","claim":"x"}`))
	f.Add([]byte(`{"redeem":true,"node":"lb2"}`))
	f.Add([]byte(`{"node":"lb2\u001b[2J"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		request, err := decodeRequest(body)
		if err != nil {
			return
		}
		if strings.ContainsFunc(request.Node, unicode.IsControl) || (request.Redeem && request.Claim == "") {
			t.Errorf("accepted %q", body)
		}
	})
}
