package jsonrename

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
)

type change struct {
	Reason  string `json:"reason,omitempty" wire:"why"`
	Failure string `json:"failure,omitempty" wire:"reason"`
}

type document struct {
	change
	Plain  struct{ Reason string } `json:"plain"`
	List   []*change               `json:"list"`
	ByName map[string]change       `json:"by_name"`
	Next   *document               `json:"next,omitempty"`
	Number uint64                  `json:"number"`
}

const wireText = `{"why":"\u003ca\u003e","reason":"b","plain":{"Reason":"c"},"list":[{"why":"d"},null,{}],"by_name":{"reason":{"why":"e"}},` +
	`"next":{"why":"f","plain":{"Reason":""},"list":null,"by_name":null,"number":0},"number":18446744073709551615}`

func TestRenamesAtEveryDepthAndKeepsOrder(t *testing.T) {
	t.Parallel()
	d := document{
		change: change{Reason: "<a>", Failure: "b"},
		Plain:  struct{ Reason string }{"c"},
		List:   []*change{{Reason: "d"}, nil, {}},
		ByName: map[string]change{"reason": {Reason: "e"}},
		Next:   &document{change: change{Reason: "f"}},
		Number: math.MaxUint64,
	}
	text, err := Wire.Marshal(&d)
	if err != nil || string(text) != wireText {
		t.Fatalf("got %s, %v; want %s", text, err, wireText)
	}
	var decoded document
	if err := Wire.Unmarshal(text, &decoded); err != nil || !reflect.DeepEqual(decoded, d) {
		t.Errorf("got %+v, %v; want %+v", decoded, err, d)
	}
}

func TestDecodingIgnoresCaseAndUnknownMembers(t *testing.T) {
	t.Parallel()
	var c change
	if err := Wire.Unmarshal([]byte(` {"WHY": "a", "failure": "b", "other": [{"why": 1}]} `), &c); err != nil || c != (change{Reason: "a"}) {
		t.Errorf("got %+v, %v", c, err)
	}
}

// FuzzRestore checks that restoring neither repairs invalid JSON nor breaks valid JSON.
func FuzzRestore(f *testing.F) {
	for _, seed := range []string{wireText, `{"list":{"why":1}}`, `{"by_name":[1e999]}`, `{"why":`, `[]`, `1e999`, ``, `{} {}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		restored := Wire.Restore(text, reflect.TypeFor[document]())
		if json.Valid(restored) != json.Valid(text) {
			t.Errorf("%q became %q", text, restored)
		}
	})
}
