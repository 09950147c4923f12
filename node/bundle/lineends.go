package bundle

import (
	"bytes"
	"fmt"
)

func withLF(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

// lineEndsOf names the line ends of text. It returns "" if there are none.
func lineEndsOf(text []byte) string {
	all := bytes.Count(text, []byte("\n"))
	switch crlf := bytes.Count(text, []byte("\r\n")); {
	case all == 0:
		return ""
	case crlf == 0:
		return "LF"
	case crlf == all:
		return "CRLF"
	}
	return "mixed"
}

// lineEndsNote returns a line for a diff, in the form of "\ No newline at end of file".
func lineEndsNote(text string, before, after []byte) string {
	return fmt.Sprintf("\\ %s: %s before, %s after\n", text, lineEndsOf(before), lineEndsOf(after))
}
