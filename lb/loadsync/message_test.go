package loadsync

import (
	"bytes"
	"encoding/gob"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// describeType returns what gob matches: the names and kinds of all fields.
func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return describeType(t.Elem())
	case reflect.Slice:
		return "[]" + describeType(t.Elem())
	case reflect.Struct:
		var fields []string
		for field := range t.Fields() {
			fields = append(fields, field.Name+" "+describeType(field.Type))
		}
		return "{" + strings.Join(fields, "; ") + "}"
	}
	return t.String()
}

// A field may be added. Any other change needs a new protocol name.
func TestMessagesKeepTheirFormat(t *testing.T) {
	const (
		head    = "{Ack uint64; Ping bool; Body "
		process = "{Node string; ID uint64}"
		zone    = "Zones []{Zone int; Counts []{Key [16]uint8; N int64}; Slots []{Key [16]uint8; "
	)
	for message, want := range map[reflect.Type]string{
		reflect.TypeFor[envelope[report]](): head + "{Hello {Process " + process + "; IsOld bool; Zones []string; Roster []" + process + "}; " +
			zone + "Use {Limit int32; Active int32; Claims int32; Queued bool}; HeldDelta int32; Waiting time.Duration}; " +
			"Demand int64; Check uint64; Pause time.Duration}; Goodbye bool}}",
		reflect.TypeFor[envelope[update]](): head + "{" + zone + "Lent int32; Capacity int32; Waiting time.Duration}; Checked uint64; AllCounts bool}; " +
			"Roster []" + process + "; Interval time.Duration; RoundTrip time.Duration}}",
	} {
		if got := describeType(message); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// FuzzReports passes a stream of reports to a coordinator, from two members in turn. Nothing may remain after they have left.
func FuzzReports(f *testing.F) {
	slots := []SlotReport{{Use: Use{Limit: 2, Active: 1, Claims: 1, Queued: true}, HeldDelta: 1, Waiting: time.Second}}
	zones := []ZoneReport{{Counts: []Count{{N: 16}}, Slots: slots, Demand: 3, Check: 1}}
	var seed bytes.Buffer
	encoder := gob.NewEncoder(&seed)
	for _, r := range []report{
		{Hello: &hello{Process: process{Node: "a", ID: 1}, Zones: []string{"app"}}, Zones: zones},
		{Hello: &hello{Process: process{Node: "b", ID: 2}, Zones: []string{"app", "other"}}, Zones: zones},
		{Zones: []ZoneReport{{Slots: []SlotReport{{}}}}},
		{Zones: []ZoneReport{{Zone: 2}}},
	} {
		if err := encoder.Encode(envelope[report]{Ping: true, Body: r}); err != nil {
			f.Fatal(err)
		}
	}
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, stream []byte) {
		c := newCoordinator()
		var members [2]*member
		for i := range members {
			members[i] = &member{link: newLink[report, update](nil, &c.mu, new(atomic.Uint64)), coordinator: c, cancel: func() {}}
		}
		decoder := gob.NewDecoder(bytes.NewReader(stream))
		for i := 0; ; i++ {
			var in envelope[report]
			m := members[i%2]
			if decoder.Decode(&in) != nil || m.receive(&in, m) != nil {
				break
			}
			m.build(new(update))
		}
		for _, m := range members {
			c.disconnect(m, errLeft)
		}
		if len(c.members) != 0 || len(c.zones) != 0 {
			t.Errorf("%d members and %d zones remain", len(c.members), len(c.zones))
		}
	})
}

func TestAccountIgnoresSlotsOfItsPredecessor(t *testing.T) {
	var a Account
	a.Reset()
	for i, limit := range []int32{1, 0, 1} {
		a.AppendReport(nil, Use{Limit: limit}, NotWaiting, 0, Status{seq: uint64(1 + i)})
	}
	a.Apply(SlotUpdate{Lent: 1}, 0, Status{seq: 1})
	a.Apply(SlotUpdate{Lent: 1}, 0, Status{seq: 3})
	if a.Held != 1 {
		t.Errorf("the account holds %d slots, want 1", a.Held)
	}
}
