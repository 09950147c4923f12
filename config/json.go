package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-lb/weir/internal/ascii"
)

// PlainJSON returns text without a byte-order mark if it is one valid JSON value. Otherwise the error names the
// position and the cause.
func PlainJSON(text []byte) ([]byte, error) {
	text, err := PlainText(text)
	switch {
	case err != nil:
		return nil, err
	case json.Valid(text):
		return text, nil
	case len(ascii.TrimSpace(text)) == 0:
		return nil, errors.New("no JSON value")
	}
	err = json.Unmarshal(text, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:syntax.Offset-1]
		line, column := 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n')
		err = fmt.Errorf("line %d, column %d: %w", line, column, err)
	}
	return nil, err
}
