package host

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newPipeClient returns a client whose server answers the first bytes of a connection with response, and then stays silent. The channel
// receives a value when the client closes a connection.
func newPipeClient(response string) (*http.Client, <-chan struct{}) {
	closed := make(chan struct{}, 1)
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			// An error means that the client has closed the connection.
			_, _ = server.Read(make([]byte, 16<<10))
			_, _ = io.WriteString(server, response)
			_, _ = io.Copy(io.Discard, server)
			closed <- struct{}{}
		}()
		return client, nil
	}
	return NewHTTPClient(NewHTTPTransport(dial), time.Second), closed
}

func TestHTTPClientLimitsWhatAServerCanCause(t *testing.T) {
	t.Parallel()
	const end = "\r\nContent-Length: 0\r\n\r\n"
	for _, test := range []struct{ name, scheme, response, want string }{
		{name: "stalled handshake", scheme: "https", want: "exceeded"},
		{name: "idle connection", scheme: "http", response: "HTTP/1.1 200 OK" + end, want: "200 OK"},
		{name: "redirect", scheme: "http", response: "HTTP/1.1 302 Found\r\nLocation: /login" + end, want: "302 Found"},
		{name: "large header", scheme: "http", response: "HTTP/1.1 200 OK\r\nA: " + strings.Repeat("a", 65<<10) + end, want: "headers exceeded"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, closed := newPipeClient(test.response)
				if got := statusOrError(client.Get(test.scheme + "://server.test/")); !strings.Contains(got, test.want) {
					t.Errorf("got %q, want %q", got, test.want)
				}
				select {
				case <-closed:
				case <-time.After(2 * time.Minute):
					t.Error("the connection is still open")
				}
			})
		})
	}
}

func statusOrError(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status
}
