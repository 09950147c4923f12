package directives

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestRateLimitingGuide checks that the example in docs/guides/rate-limiting.md does what its comments say.
func TestRateLimitingGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/rate-limiting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	conf := strings.NewReplacer("listen 80;", "listen "+fixture.Addr+";", "192.168.33.11:8080", be.Addr(), "rate=10r/s", "rate=1r/m").Replace(example)
	b := lbtest.Start(t, "events {} http {"+conf+"}")
	passed := 0
	for b.Get(fixture.Addr, "/").Status == 200 {
		passed++
	}
	if r := b.Get(fixture.Addr, "/"); r.Status != 429 || passed != 21 {
		t.Errorf("%d requests pass, then %s", passed, r)
	}
}
