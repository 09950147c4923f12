package health

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
)

func TestStreamMismatchQuotesResponse(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		send, response string
		end            error
		want           string
	}{
		{"GET /primary HTTP/1.0\r\n\r\n", "HTTP/1.0 503 Service Unavailable\r\nSet-Cookie: a\r\n", io.EOF, `"HTTP/1.0 503 Service Unavailable"`},
		{"PING\r\n", "-NOAUTH Authentication required.\r\n", os.ErrDeadlineExceeded, `"-NOAUTH Authentication required."`},
		{"AUTH hunter22\r\n", "-ERR unknown 'AUTH' with 'hunter2\r\n", io.EOF, `"-ERR unknown '****' with '*******"`},
		{"hunter22", strings.Repeat("x", 46) + "hunter22", io.EOF, `"` + strings.Repeat("x", 46) + `**..."`},
		{"", "\n\x1b[2J\xff\"\u202e", io.EOF, `"\x1b[2J\xff\"\u202e"`},
	} {
		s := StreamProber{Send: []byte(tt.send), Expect: []byte("200 OK")}
		result := s.awaitExpected(io.MultiReader(strings.NewReader(tt.response), iotest.ErrReader(tt.end)))
		if got, want := result.describe(), "the response did not match: "+tt.want; got != want {
			t.Errorf("%q: got %s, want %s", tt.response, got, want)
		}
	}
}
