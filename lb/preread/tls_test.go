package preread

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
)

// fakeConn is a connection that reads from in and records what is written.
type fakeConn struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (w *fakeConn) Read(p []byte) (int, error)       { return w.in.Read(p) }
func (w *fakeConn) Write(p []byte) (int, error)      { return w.out.Write(p) }
func (w *fakeConn) Close() error                     { return nil }
func (w *fakeConn) SetWriteDeadline(time.Time) error { return nil }

// helloOf returns the ClientHello that crypto/tls sends.
func helloOf(config *tls.Config) []byte {
	config.InsecureSkipVerify = config.ServerName == ""
	w := &fakeConn{in: strings.NewReader("")}
	_ = tls.Client(w, config).Handshake() // fails, since there is no server
	return w.out.Bytes()
}

// asServer returns a hello as parsed by a crypto/tls server, or nil if that rejects it.
func asServer(first []byte) (seen *tls.ClientHelloInfo) {
	server := tls.Server(&fakeConn{in: bytes.NewReader(first)}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		seen = h
		return nil, errors.New("that is all")
	}})
	_ = server.Handshake()
	return seen
}

// inRecords splits the records' payload into records of the given size.
func inRecords(first []byte, size int) []byte {
	var payload, out []byte
	for len(first) > 0 {
		n := int(first[3])<<8 | int(first[4])
		payload = append(payload, first[5:5+n]...)
		first = first[5+n:]
	}
	for part := range slices.Chunk(payload, size) {
		out = append(append(out, 22, 3, 1, byte(len(part)>>8), byte(len(part))), part...)
	}
	return out
}

func TestTLS(t *testing.T) {
	t.Parallel()
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("%0200d", i))
	}
	postQuantum := helloOf(&tls.Config{ServerName: "pq.example", NextProtos: []string{"h2", "http/1.1"}})
	both := ClientHello{"pq.example", []string{"h2", "http/1.1"}, "TLSv1.3"}
	if len(postQuantum) < 1300 {
		t.Errorf("a hello of %d bytes holds no post-quantum key", len(postQuantum))
	}
	long := helloOf(&tls.Config{ServerName: "long.example", NextProtos: many})
	if len(long) < 17<<10 {
		t.Errorf("a hello of %d bytes fits one record", len(long))
	}
	for _, tt := range []struct {
		name  string
		first []byte
		want  ClientHello
	}{
		{"post-quantum", postQuantum, both},
		{"TLS 1.2", helloOf(&tls.Config{ServerName: "old.example", MaxVersion: tls.VersionTLS12}), ClientHello{"old.example", nil, "TLSv1.2"}},
		{"no name", helloOf(&tls.Config{}), ClientHello{"", nil, "TLSv1.3"}},
		{"larger than a record", long, ClientHello{"long.example", many, "TLSv1.3"}},
		{"many records", inRecords(postQuantum, 1), both},
		{"followed by data", append(slices.Clone(postQuantum), "early"...), both},
		{"form of SSL 2", []byte{0x80, 46, 1, 3, 1, 0, 21}, ClientHello{MaxTLSVersion: "TLSv1"}},
		{"SSL 2", []byte{0x80, 46, 1, 0, 2, 0, 21}, ClientHello{MaxTLSVersion: "SSLv2"}},
	} {
		if got, more, err := ParseClientHello(tt.first); !reflect.DeepEqual(got, tt.want) || more || err != nil {
			t.Errorf("%s: %.200q, more %t, %v", tt.name, got, more, err)
		}
	}
	for _, first := range [][]byte{postQuantum, inRecords(postQuantum, 7)} {
		for n := range first {
			if got, more, err := ParseClientHello(first[:n]); !more || err != nil {
				t.Fatalf("the first %d bytes of %d: %q, more %t, %v", n, len(first), got, more, err)
			}
		}
	}
}

func TestTLSOther(t *testing.T) {
	t.Parallel()
	good := helloOf(&tls.Config{ServerName: "a.example"})
	// changed returns the hello with one byte changed.
	changed := func(at int, to byte) []byte {
		bad := slices.Clone(good)
		bad[at] = to
		return bad
	}
	name := bytes.Index(good, []byte("a.example"))
	for what, first := range map[string][]byte{
		"a letter":                  []byte("G"),
		"HTTP":                      []byte("GET / HTTP/1.1\r\n"),
		"an alert":                  {21},
		"a version of its own":      {22, 4},
		"a server's hello":          changed(5, 2),
		"a session id beyond":       changed(5+4+2+32, 255),
		"a name of another form":    changed(name-3, 1),
		"a name beyond its list":    changed(name-1, 255),
		"a second message in front": append([]byte{22, 3, 1, 0, 1, 14}, good...),
		"high bytes":                bytes.Repeat([]byte{0xff}, 5),
	} {
		if got, more, err := ParseClientHello(first); more || err != ErrNotTLS || !reflect.DeepEqual(got, ClientHello{}) {
			t.Errorf("%s: %q, more %t, %v", what, got, more, err)
		}
	}
}

// OpenSSL's client orders and fills its hello differently.
func TestTLSOfOpenSSL(t *testing.T) {
	t.Parallel()
	openssl := program.Require(t, "openssl")
	for _, tt := range []struct {
		args []string
		want ClientHello
	}{
		{[]string{"-servername", "shop.example", "-alpn", "h2,http/1.1"}, ClientHello{"shop.example", []string{"h2", "http/1.1"}, "TLSv1.3"}},
		{[]string{"-noservername", "-tls1_2"}, ClientHello{"", nil, "TLSv1.2"}},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		client := exec.CommandContext(t.Context(), openssl, append([]string{"s_client", "-connect", l.Addr().String()}, tt.args...)...)
		if err := client.Start(); err != nil {
			t.Fatal(err)
		}
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		var first []byte
		buf := make([]byte, 100)
		for more := true; more; {
			n, err := conn.Read(buf)
			if err != nil {
				t.Fatal(err)
			}
			var got ClientHello
			first = append(first, buf[:n]...)
			got, more, err = ParseClientHello(first)
			if !more && (err != nil || !reflect.DeepEqual(got, tt.want)) {
				t.Errorf("%s: %q, %v", tt.args, got, err)
			}
		}
		conn.Close()
		_ = client.Wait() // fails, since there is no response
	}
}

// hasForeignRecordVersion reports whether the major version of a record is not 3. Go's server ignores it before the
// handshake, but weir and nginx reject it.
func hasForeignRecordVersion(records []byte) bool {
	for len(records) >= recordHeaderLen {
		if records[1] != 3 {
			return true
		}
		records = records[min(len(records), recordHeaderLen+int(records[3])<<8+int(records[4])):]
	}
	return false
}

func FuzzTLS(f *testing.F) {
	hello := helloOf(&tls.Config{ServerName: "a.example", NextProtos: []string{"h2"}, CurvePreferences: []tls.CurveID{tls.X25519}})
	f.Add(hello, len(hello)/2)
	f.Add(inRecords(hello, 50), 70)
	f.Add([]byte{0x80, 46, 1, 3, 1}, 3)
	f.Add(slices.Concat([]byte{22, 2}, hello[2:]), 0)
	f.Fuzz(func(t *testing.T, first []byte, n int) {
		got, more, err := ParseClientHello(first)
		if n >= 0 && n < len(first) {
			if early, undecided, before := ParseClientHello(first[:n]); !undecided && (before != err || !reflect.DeepEqual(early, got)) {
				t.Errorf("%q, %v of %x, but %q, %v of its first %d bytes", got, err, first, early, before, n)
			}
		}
		seen := asServer(first)
		if seen == nil || first[0] != 22 || hasForeignRecordVersion(first) {
			return
		}
		if more || err != nil || got.ServerName != seen.ServerName || !slices.Equal(got.ALPN, seen.SupportedProtos) {
			t.Errorf("%q, more %t, %v, but a server read %q and %q", got, more, err, seen.ServerName, seen.SupportedProtos)
		}
	})
}
