package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// TestTopOnTerminal checks that top handles keys and restores the terminal.
func TestTopOnTerminal(t *testing.T) {
	t.Parallel()
	socket := serveFakeNode(t)
	cmd := exec.CommandContext(t.Context(), program.Require(t, "script"), "-qec", testbuild.Weir(t)+" top --socket "+socket, os.DevNull)
	keys, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	screen, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var seen strings.Builder
	buf := make([]byte, 4096)
	for pressed := false; ; {
		n, err := screen.Read(buf)
		seen.Write(buf[:n])
		if err != nil {
			break
		}
		if !pressed && strings.Contains(seen.String(), "10.0.1.4:80") {
			pressed = true
			if _, err := keys.Write([]byte("jq")); err != nil { // two keys in one read, as on a slow machine
				t.Fatal(err)
			}
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if text := seen.String(); !strings.HasPrefix(text, "\x1b[?1049h") || !strings.HasSuffix(text, "\x1b[?1049l") {
		t.Errorf("%q", text)
	}
}
