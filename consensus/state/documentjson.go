package state

import (
	"bytes"
	"encoding/base64"
)

// The data of documents is most of a large state, and encoding/json scans it several times, one byte per call. The functions here
// decode it first, and leave only the rest to encoding/json. If the text is not as json.Marshal writes it, they report failure, and
// the caller decodes it as usual.

// The text before a document's data, in a snapshot record and in a command. It cannot be part of a string, which escapes its quotes.
const (
	recordDataPrefix  = `"v":{"data":"`
	commandDataPrefix = `"document":{"data":"`
)

// cutDocumentData returns text with an empty string after each prefix, and the base64 data that was in those strings. It returns no data
// if any is invalid.
func cutDocumentData(text []byte, prefix string) (rest []byte, data [][]byte) {
	for {
		i := bytes.Index(text, []byte(prefix))
		if i < 0 {
			return append(rest, text...), data
		}
		rest = append(rest, text[:i+len(prefix)]...)
		text = text[i+len(prefix):]
		end := bytes.IndexByte(text, '"')
		if end < 0 {
			return nil, nil
		}
		decoded, err := base64.StdEncoding.AppendDecode([]byte{}, text[:end])
		if err != nil || base64.StdEncoding.EncodedLen(len(decoded)) != end { // unlike JSON, base64 allows line breaks
			return nil, nil
		}
		data = append(data, decoded)
		text = text[end:]
	}
}

// decodeDocuments decodes text into a value, given a function that then lists the documents in that value.
func decodeDocuments(text []byte, prefix string, into any, documents func() []*Document) (ok bool) {
	if !bytes.Contains(text, []byte(prefix)) {
		return false
	}
	rest, data := cutDocumentData(text, prefix)
	if data == nil || unmarshalStrict(rest, into) != nil {
		return false
	}
	for _, doc := range documents() {
		if doc == nil || doc.Data == nil {
			continue
		}
		if len(doc.Data) > 0 || len(data) == 0 {
			return false
		}
		doc.Data = data[0]
		data = data[1:]
	}
	return len(data) == 0
}

// decodeDocumentRecord decodes the snapshot record of a document.
func decodeDocumentRecord(text []byte) (entry tableEntry[string, Document], ok bool) {
	ok = decodeDocuments(text, recordDataPrefix, &entry, func() []*Document { return []*Document{entry.Value} })
	return entry, ok
}

// decodeDocumentChange decodes a command that writes documents into an empty change of its kind.
func decodeDocumentChange(text []byte, into Change) (ok bool) {
	return decodeDocuments(text, commandDataPrefix, into, func() (list []*Document) {
		changes := Batch{into}
		if batch, isBatch := into.(*Batch); isBatch {
			changes = *batch
		}
		for _, c := range changes {
			if w, isWrite := c.(*WriteDocument); isWrite {
				list = append(list, w.Document)
			}
		}
		return list
	})
}
