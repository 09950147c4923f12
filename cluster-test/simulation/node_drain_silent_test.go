package simulation

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

func TestNodeDrainServesSilentClientsButDoesNotWaitForThem(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.Start("server { listen 80; return 200 ok; }")
		n := c.Nodes[0]
		addr := n.Addr.String() + ":80"
		slow, err := c.Clients.Dial(c.T.Context(), "tcp", addr)
		c.Must(err)
		defer slow.Close()
		scanner, stop := context.WithCancel(c.T.Context())
		defer stop()
		go func() {
			for tick.Sleep(scanner, 3*time.Second) {
				if conn, err := c.Clients.Dial(scanner, "tcp", addr); err == nil {
					defer conn.Close()
				}
			}
		}()

		began := time.Now()
		output := n.MustRun("node", "drain")
		if took := time.Since(began); took > 13*time.Second || !strings.Contains(output, "have sent no request") {
			t.Errorf("the drain took %v: %s", took, output)
		}
		time.Sleep(30 * time.Second)
		_, err = io.WriteString(slow, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
		c.Must(err)
		if response, err := io.ReadAll(slow); !strings.HasSuffix(string(response), "ok") {
			t.Errorf("the slow client got %q, %v", response, err)
		}

		began = time.Now()
		n.Quit()
		if took := time.Since(began); took > 12*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	})
}
