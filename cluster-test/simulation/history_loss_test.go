package simulation

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/monitor"
)

// errorHistory counts the error responses that the nodes must remember.
type errorHistory struct {
	*nodetest.Cluster
	errors uint64
}

// causeErrors returns when the errors should have been copied and saved.
func (h *errorHistory) causeErrors(n *nodetest.Node) {
	for range 20 {
		n.Get("/fail")
		h.errors++
	}
	time.Sleep(4 * time.Second)
}

// await waits until a node reports each error once in every time range, and one reload.
func (h *errorHistory) await(n *nodetest.Node) (recent monitor.TimeSeries) {
	h.T.Helper()
	h.AwaitWithin(10*time.Second, fmt.Sprint(h.errors, " errors in the history on ", n), func() error {
		for _, length := range []string{"24h", "6h", "1h", "5m"} {
			recent = monitor.TimeSeries{}
			body := n.Get("/api/weir/2/history?columns=errors&range=" + length)
			err := json.Unmarshal([]byte(body), &recent)
			if err != nil || len(recent.Series) != 1 || recent.Series[0].Total.Errors != h.errors {
				return errors.Join(err, fmt.Errorf("range %s: %.600s", length, body))
			}
		}
		if body := n.Get("/api/weir/2/history/events"); strings.Count(body, "configuration reload") != 1 {
			return errors.New(body)
		}
		return nil
	})
	return recent
}

func TestHistorySurvivesLossOfNodeAndKillOfAll(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("server { listen 80; location /fail { return 503; } location /api { api; } }")
		h := &errorHistory{Cluster: c}
		lost := c.Nodes[0]
		survivor := c.Nodes[1]
		lost.MustRun("-s", "reload")
		h.causeErrors(lost)
		h.await(lost)
		lost.Kill()
		c.Await("a gap since the loss of n1", func() error {
			got := h.await(survivor)
			if last := len(got.Gaps) - 1; last < 0 || got.Gaps[last].Node != lost.Name || got.Series[0].Errors[got.Points-1] != nil {
				return fmt.Errorf("got %+v", got)
			}
			return nil
		})

		h.causeErrors(survivor)
		for _, n := range c.Running() {
			n.Kill()
		}
		lost.WriteFile("data/"+history.FileName, "garbage\n")
		c.Start(lost.HTTP)
		h.causeErrors(lost)
		for _, n := range c.Nodes {
			h.await(n)
		}
		if text, err := os.ReadFile(lost.Path("data/quarantine/" + history.FileName)); string(text) != "garbage\n" {
			c.T.Errorf("the corrupt file was not set aside: %q, %v", text, err)
		}
	})
}
