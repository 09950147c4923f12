package traffic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// socketIOClient is a client of socket.io, version 4. Until it upgrades to a WebSocket, each message is a separate request, and all
// must reach the server that handled the first.
type socketIOClient struct {
	http *http.Client
	base string // includes the session ID once there is one

	webSocket io.ReadWriteCloser // nil before the upgrade
}

func newSocketIOClient(addr string) (*socketIOClient, error) {
	jar, err := cookiejar.New(nil)
	return &socketIOClient{
		http: &http.Client{Jar: jar, Timeout: harness.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1}},
		base: "http://" + addr + "/socket.io/?EIO=4&transport=polling",
	}, err
}

// exchange sends body, or receives packets if body is empty.
func (k *socketIOClient) exchange(ctx context.Context, body string) (string, error) {
	if k.webSocket != nil {
		return k.exchangeFrame(body)
	}
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, k.base, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return string(text), err
}

// open starts a session, joins the default namespace and returns the server's name.
func (k *socketIOClient) open(ctx context.Context) (server string, err error) {
	text, err := k.exchange(ctx, "")
	if err != nil {
		return "", err
	}
	var session struct{ Sid string }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "0")), &session); err != nil || session.Sid == "" {
		return "", fmt.Errorf("the session begins with %q: %w", text, err)
	}
	k.base += "&sid=" + session.Sid
	if _, err := k.exchange(ctx, "40"); err != nil {
		return "", err
	}
	words, err := k.await(ctx, "welcome")
	if err != nil {
		return "", err
	}
	return fmt.Sprint(words[1]), nil
}

// await polls until an event arrives, responding to pings meanwhile.
func (k *socketIOClient) await(ctx context.Context, event string) ([]any, error) {
	for range 20 {
		text, err := k.exchange(ctx, "")
		if err != nil {
			return nil, err
		}
		for packet := range strings.SplitSeq(text, "\x1e") {
			if packet == "2" {
				if _, err := k.exchange(ctx, "3"); err != nil {
					return nil, err
				}
			}
			var words []any
			if payload, ok := strings.CutPrefix(packet, "42"); ok && json.Unmarshal([]byte(payload), &words) == nil && words[0] == event {
				return words, nil
			}
		}
	}
	return nil, errors.New("no event " + event)
}

// sendMessage sends a message and checks the server's response.
func (k *socketIOClient) sendMessage(ctx context.Context, server string, n int) error {
	if _, err := k.exchange(ctx, fmt.Sprintf(`42["say","hello %d"]`, n)); err != nil {
		return err
	}
	words, err := k.await(ctx, "said")
	if err != nil {
		return err
	}
	if got, want := fmt.Sprint(words), fmt.Sprintf("[said %s %d hello %d]", server, n, n); got != want {
		return fmt.Errorf("answered %s, not %s", got, want)
	}
	return nil
}

// upgrade moves the session to a WebSocket, which is closed when ctx is done. k.http must have no Timeout.
func (k *socketIOClient) upgrade(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.Replace(k.base, "=polling", "=websocket", 1), nil)
	if err != nil {
		return err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", "websocket")
	req.Header.Set("Sec-WebSocket-Version", "13")
	req.Header.Set("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
	resp, err := k.http.Do(req)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("WebSocket handshake: %s", resp.Status)
	}
	k.webSocket = resp.Body.(io.ReadWriteCloser)
	if _, err := k.exchangeFrame("2probe"); err != nil {
		return err
	}
	if text, err := k.exchangeFrame(""); text != "3probe" {
		return fmt.Errorf("WebSocket probe: got %q, %v", text, err)
	}
	_, err = k.exchangeFrame("5")
	return err
}

// exchangeFrame is exchange on the WebSocket, for packets of up to 125 bytes.
func (k *socketIOClient) exchangeFrame(body string) (string, error) {
	const finalText, masked = 0x81, 0x80
	if body != "" {
		_, err := k.webSocket.Write(append([]byte{finalText, masked | byte(len(body)), 0, 0, 0, 0}, body...))
		return "", err
	}
	var header [2]byte
	if _, err := io.ReadFull(k.webSocket, header[:]); err != nil {
		return "", err
	}
	payload := make([]byte, header[1])
	_, err := io.ReadFull(k.webSocket, payload)
	return string(payload), err
}
