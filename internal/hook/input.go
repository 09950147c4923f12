package hook

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"
)

// The limits of an Input.
const (
	MaxStdin    = 1 << 20
	MaxEnv      = 32
	MaxEnvBytes = 4096 // of one variable, with its name
)

// Input is what a program gets besides its configured arguments. The program may run as root while the Input comes from the serving
// process, so Check confines it.
type Input struct {
	Stdin []byte   // nothing, or one line with a JSON object
	Env   []string // WEIR_NOTIFY_NAME=VALUE, without control characters
}

// inputVariable matches only names that mean nothing to the dynamic linker, to shells and to weir's own commands.
var inputVariable = regexp.MustCompile(`^WEIR_NOTIFY_[A-Z0-9_]+=`)

// Check returns an error if in is not as its fields describe, or exceeds a limit.
func (in Input) Check() error {
	if len(in.Stdin) > MaxStdin || len(in.Env) > MaxEnv {
		return errors.New("the program's input is too large")
	}
	line := bytes.TrimSuffix(in.Stdin, []byte("\n"))
	isObject := bytes.HasPrefix(line, []byte("{")) && !bytes.ContainsAny(line, "\r\n") && json.Valid(line)
	if len(in.Stdin) > 0 && !isObject {
		return errors.New("the program's input is not one line with a JSON object")
	}
	for _, v := range in.Env {
		if len(v) > MaxEnvBytes || !inputVariable.MatchString(v) || strings.ContainsFunc(v, unicode.IsControl) {
			return fmt.Errorf("invalid environment variable %.60q for the program", v)
		}
	}
	return nil
}

// newInputFile returns a file in memory with the text. With a pipe, a child that inherits it and does not read would block the writer.
func newInputFile(text []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("hook input", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "hook input")
	if _, err := f.WriteAt(text, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
