package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// UpdateInterval is how often the updates of a Stream are polled, and how long its clients wait before they reconnect.
const UpdateInterval = time.Second

// Update is one server-sent event.
type Update struct {
	Name string
	Data any // sent as JSON; read-only, because all subscribers share it
}

// Stream is a response of server-sent events.
type Stream struct {
	Updates <-chan []Update // the response ends when the channel is closed
	Close   func()

	hasValidCredentials func() bool // nil if the client has neither a token nor a session
}

// credentialCheckInterval is how often a Stream verifies its client's credentials.
const credentialCheckInterval = 250 * time.Millisecond

// ServeHTTP sends updates until there are no more, the client disconnects or its credentials become invalid, and then closes s.
func (s Stream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.Close()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	out := http.NewResponseController(w)
	_, err := fmt.Fprintf(w, "retry: %d\n\n", UpdateInterval.Milliseconds())
	var checkCredentials <-chan time.Time
	if s.hasValidCredentials != nil {
		checkCredentials = time.Tick(credentialCheckInterval)
	}
	for err == nil && out.Flush() == nil {
		select {
		case updates, more := <-s.Updates:
			if !more {
				return
			}
			_, err = w.Write(s.format(updates))
		case <-checkCredentials:
			if !s.hasValidCredentials() {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}

func (s Stream) format(updates []Update) (text []byte) {
	for _, u := range updates {
		if data, err := json.Marshal(u.Data); err == nil {
			text = fmt.Appendf(text, "event: %s\nid: %d\ndata: %s\n\n", u.Name, time.Now().UnixMilli(), data)
		}
	}
	return text
}
