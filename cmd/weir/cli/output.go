package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/weir-lb/weir/node/admin"
)

// outputFormat is how a command prints results and errors.
type outputFormat uint8

const (
	textOutput outputFormat = iota
	jsonOutput              // -o json: the documents of the API
)

// outputFormatOf returns the format that the command line asks for, without parsing it, so that a parse error is printed in that
// format too.
func outputFormatOf(args []string) (format outputFormat) {
	for i, arg := range args {
		followsOption := i > 0 && (args[i-1] == "-o" || args[i-1] == "--output")
		switch {
		case arg == "--":
			return format
		case arg == "-ojson", arg == "-o=json", arg == "--output=json", arg == "json" && followsOption:
			format = jsonOutput
		}
	}
	return format
}

// setOutputFormat handles the value of -o.
func (o *commandOptions) setOutputFormat(name string) error {
	switch strings.TrimPrefix(name, "=") {
	case "json":
		o.output = jsonOutput
	case "text":
		o.output = textOutput
	default:
		return fmt.Errorf("invalid output format %q for -o; use json or text", name)
	}
	return nil
}

// printsJSON reports whether the command's output is for a program.
func (o *commandOptions) printsJSON() bool { return o.output != textOutput }

// printResult prints a command's result: as JSON if that was asked for, and otherwise as the text that f writes.
func (e *commandInvocation) printResult(result any, f func(w io.Writer)) error {
	if !e.opts.printsJSON() {
		f(e.out)
		return nil
	}
	return e.writeJSON(e.out, result)
}

func (e *commandInvocation) writeJSON(w io.Writer, document any) error {
	var text strings.Builder
	j := json.NewEncoder(&text)
	j.SetEscapeHTML(false)
	j.SetIndent("", "  ")
	if err := j.Encode(document); err != nil {
		return err
	}
	_, err := io.WriteString(w, rawJSONControls.ReplaceAllStringFunc(text.String(), func(c string) string {
		return fmt.Sprintf(`\u%04x`, []rune(c)[0])
	}))
	return err
}

// rawJSONControls matches the control characters that encoding/json does not escape, although terminals act on them.
var rawJSONControls = regexp.MustCompile(`[\x7f-\x9f]`)

// printChangeResult prints the result of a write, or returns err if it failed.
func (e *commandInvocation) printChangeResult(o admin.Result, err error, format string, args ...any) error {
	if err != nil {
		return err
	}
	return e.printResult(o, func(w io.Writer) {
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf(format, args...)))
		if o.Note != "" {
			fmt.Fprintln(w, escapeUnprintable(o.Note))
		}
	})
}
