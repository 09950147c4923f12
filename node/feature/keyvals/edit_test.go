package keyvals

import "testing"

func TestHistoryKeepsItsStoredFormat(t *testing.T) {
	t.Parallel()
	const stored = `{"version":1,"index":0,"time":"2026-01-02T03:04:05Z","actor":"root","node":"lb1","why":"abuse","undoes":7,` +
		`"zone":"blocked","local":true,"key":"a","before":null,"after":{"key":"a","value":"1","expires":"2026-01-03T00:00:00Z"}}`
	c, err := historyDocument.Decode([]byte(stored))
	if err != nil || c.Reason != "abuse" {
		t.Fatalf("got %+v, %v", c, err)
	}
	if text, err := historyDocument.Encode(&c); err != nil || string(text) != stored {
		t.Errorf("got %s, %v; want %s", text, err, stored)
	}
}
