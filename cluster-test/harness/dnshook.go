package harness

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// dnsHookScript keeps each TXT value in a file. While the file "hold" exists, "present" does not return.
const dnsHookScript = `#!/bin/sh
cd "$(dirname "$0")/state" || exit
echo "$(id -u) $1 $2" >>calls
case $1 in
present)
	touch "txt $2 $3"
	while [ -e hold ]; do sleep 0.1; done
	;;
cleanup) rm -f "txt $2 $3" ;;
*) exit 2 ;;
esac
`

// DNSHook is a program for acme_dns_hook, and the records that it has published.
type DNSHook struct {
	Program string
	t       testing.TB
	state   string
}

// NewDNSHook writes the program to a directory that any user can use.
func NewDNSHook(t testing.TB) *DNSHook {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir-hook") // only its owner can enter t.TempDir
	h := &DNSHook{Program: filepath.Join(dir, "hook"), t: t, state: filepath.Join(dir, "state")}
	h.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	h.must(os.Mkdir(h.state, 0o777))
	h.must(os.WriteFile(h.Program, []byte(dnsHookScript), 0o755))
	for _, name := range []string{dir, h.Program} {
		h.must(os.Chmod(name, 0o755))
	}
	h.must(os.Chmod(h.state, 0o777))
	return h
}

func (h *DNSHook) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// Values returns the TXT values of a name with a trailing dot that are at least minAge old.
func (h *DNSHook) Values(name string, minAge time.Duration) (values []string) {
	entries, _ := os.ReadDir(h.state) // the test may have ended
	for _, entry := range entries {
		value, isRecord := strings.CutPrefix(entry.Name(), "txt "+name+" ")
		if info, err := entry.Info(); isRecord && err == nil && time.Since(info.ModTime()) >= minAge {
			values = append(values, value)
		}
	}
	return values
}

// Calls returns a line for each call: the user ID, the action and the name.
func (h *DNSHook) Calls() string {
	text, _ := os.ReadFile(filepath.Join(h.state, "calls")) // it is missing before the first call
	return string(text)
}

// Hold makes "present" hang after it has added its record, until release is called.
func (h *DNSHook) Hold() (release func()) {
	file := filepath.Join(h.state, "hold")
	h.must(os.WriteFile(file, nil, 0o644))
	return func() { h.must(os.Remove(file)) }
}
