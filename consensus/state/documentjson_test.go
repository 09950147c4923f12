package state

import (
	"encoding/json"
	"reflect"
	"testing"
)

// FuzzDocumentShortcut checks that the shortcut yields what encoding/json does, for everything that a node can write.
func FuzzDocumentShortcut(f *testing.F) {
	f.Add("cert/pair/a", []byte("data"), []byte{})
	f.Add(commandDataPrefix+recordDataPrefix+`\`, []byte{0xff}, []byte(commandDataPrefix))
	f.Fuzz(func(t *testing.T, key string, first, second []byte) {
		doc := &Document{Data: append(first, 0), Encrypted: true}
		batch := Batch{
			&WriteDocument{Key: key, Document: &Document{Data: second}},
			&WriteDocument{Key: key},
			&EditKeyval{Key: key},
			&WriteDocument{Key: key, Document: doc},
		}
		var got, want Batch
		text, err := json.Marshal(batch)
		if err != nil || unmarshalStrict(text, &want) != nil || !decodeDocumentChange(text, &got) || !reflect.DeepEqual(got, want) {
			t.Errorf("the command %s differs: %v", text, err)
		}
		var wantEntry tableEntry[string, Document]
		text, err = json.Marshal(tableEntry[string, Document]{key, doc})
		gotEntry, ok := decodeDocumentRecord(text)
		if err != nil || unmarshalStrict(text, &wantEntry) != nil || !ok || !reflect.DeepEqual(gotEntry, wantEntry) {
			t.Errorf("the record %s differs: %v", text, err)
		}
	})
}

func TestDocumentShortcutLeavesOtherTextToJSON(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`{"k":"a","v":{"data":"YQ\u003d="}}`,
		`{"k":"a","v":{"data":"YQ==","data":"Yg=="}}`,
		`{"k":"a","v":{"data":"YQ==","newer":1}}`,
		"{\"k\":\"a\",\"v\":{\"data\":\"YQ\n==\"}}",
		`{"k":"a","v":{"data":"YQ==`,
	} {
		if _, ok := decodeDocumentRecord([]byte(text)); ok {
			t.Errorf("%s is accepted", text)
		}
	}
}
