package machines

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/tick"
)

// siteWithNodeName returns the guide's site, on which /node responds with the name of the node.
func siteWithNodeName(t *testing.T) string {
	return strings.Replace(guideSite(t), "server {", "server {\nlocation = /node { return 200 $hostname; }", 1)
}

// A nodeConn is a keepalive connection to the virtual IP whose node is known.
type nodeConn struct {
	net.Conn
	reader *bufio.Reader
	node   string
}

// connect opens a connection to the virtual IP, and asks for its node. The site must be siteWithNodeName.
func (c *cluster) connect() (*nodeConn, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	defer cancel()
	tcp, err := c.client.Dial(ctx, "tcp", virtualIP+":80")
	if err != nil {
		return nil, err
	}
	conn := &nodeConn{Conn: tcp, reader: bufio.NewReader(tcp)}
	conn.node, err = conn.roundTrip("GET /node HTTP/1.1\r\nHost: shop.test\r\n\r\n")
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// roundTrip sends a request, or its end, and returns the body of the response.
func (c *nodeConn) roundTrip(request string) (string, error) {
	if _, err := io.WriteString(c, request); err != nil {
		return "", err
	}
	if err := c.SetReadDeadline(time.Now().Add(requestTimeout)); err != nil {
		return "", err
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(body), err
}

// upload sends a request body slowly until ctx ends. It then checks that the backend has received all of it.
func (c *nodeConn) upload(ctx context.Context) error {
	if _, err := io.WriteString(c, "POST /webapp/echo HTTP/1.1\r\nHost: shop.test\r\nTransfer-Encoding: chunked\r\n\r\n"); err != nil {
		return err
	}
	var sent strings.Builder
	body := io.MultiWriter(httputil.NewChunkedWriter(c), &sent)
	for i := 0; tick.Sleep(ctx, 500*time.Millisecond); i++ {
		if _, err := fmt.Fprintln(body, i); err != nil {
			return fmt.Errorf("chunk %d at %s: %w", i, time.Now().UTC().Format(time.TimeOnly), err)
		}
	}
	response, err := c.roundTrip("0\r\n\r\n")
	if err != nil {
		return err
	}
	var echo struct{ Body string }
	if err := json.Unmarshal([]byte(response), &echo); err != nil {
		return err
	}
	if echo.Body != sent.String() {
		return fmt.Errorf("the backend has received %q, want %q", echo.Body, &sent)
	}
	return nil
}

// startUploads starts an upload through the virtual IP on each of nodes. finish ends them, and fails the test unless all are complete.
func (c *cluster) startUploads(nodes ...*machine) (finish func()) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	c.t.Cleanup(cancel)
	results := make(chan error, len(nodes))
	for _, m := range nodes {
		conn := c.connectTo(m)
		go func() {
			defer conn.Close()
			err := conn.upload(ctx)
			if err != nil {
				err = fmt.Errorf("upload on %s: %w", m.name, err)
			}
			results <- err
		}()
	}
	return func() {
		c.t.Helper()
		cancel()
		for range nodes {
			if err := <-results; err != nil {
				c.t.Error(err)
			}
		}
	}
}

// connectTo connects to the virtual IP until it gets a connection on m. A connection that fails is a lost request.
func (c *cluster) connectTo(m *machine) (conn *nodeConn) {
	c.t.Helper()
	c.await("a connection on "+m.name, func() (err error) {
		conn, err = c.connect()
		if err != nil {
			c.t.Errorf("connecting to %s: %v", virtualIP, err)
			return err
		}
		if conn.node != m.name {
			conn.Close()
			return fmt.Errorf("the last was on %s", conn.node)
		}
		return nil
	})
	return conn
}
