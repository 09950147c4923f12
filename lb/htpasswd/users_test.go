package htpasswd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// parseUsers parses text and also returns the reported errors.
func parseUsers(t testing.TB, text string) (*Users, string) {
	t.Helper()
	var reported strings.Builder
	u, err := newVerifier(1).parse([]byte(text), func(line int, err error) { fmt.Fprintf(&reported, "%d: %v\n", line, err) })
	if err != nil {
		t.Fatal(err)
	}
	return u, reported.String()
}

func TestHashes(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	text, err := os.ReadFile("testdata/hashes.users")
	if err != nil {
		t.Fatal(err)
	}
	u, reported := parseUsers(t, string(text))
	if reported != "" {
		t.Error(reported)
	}
	if len(u.byName) < 50 {
		t.Errorf("only %d users", len(u.byName))
	}
	for line := range strings.Lines(string(text)) {
		name, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		_, right, ok := strings.Cut(rest, ":")
		if !ok {
			continue
		}
		if !u.CheckPassword([]byte(name), []byte(right)) {
			t.Errorf("%s: the password does not match", name)
		}
		if u.CheckPassword([]byte(name), []byte("S"+right[1:])) {
			t.Errorf("%s: a wrong password matches", name)
		}
	}
}

func TestUnknownHashesNeverMatch(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"", "secret", "$secret", "$7$secret", "{CRYPT}secret", "{SHA}secret", "{SHA}", "{SSHA}c2VjcmV0", "$1$secret", "$2y$secret",
		"$argon2id$v=19$m=16,t=2,p=1$c2FsdHNhbHQ$x", "{sha}5en6G6MezRroT3XKqkdPOmY/BfQ=", "abNANd1rDfiN", "abNANd1rDfiNc.",
	} {
		u, reported := parseUsers(t, "\n# a\nbob:"+text+"\n")
		if u.CheckPassword([]byte("bob"), []byte(text)) || u.CheckPassword([]byte("bob"), []byte("secret")) || !u.Has([]byte("bob")) {
			t.Errorf("%q accepts the password or loses the user", text)
		}
		if !strings.HasPrefix(reported, `3: the password of user "bob" is `) {
			t.Errorf("%q: %s", text, reported)
		}
	}
}

func TestFileFormatVariants(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"bob:{PLAIN}secret",
		"\ufeffbob:{PLAIN}secret\n",
		"\xff\xfe" + strings.Join(strings.Split("bob:{PLAIN}secret", ""), "\x00") + "\x00",
		"# users\r\n\r\nbob:{PLAIN}secret\r\neve:{PLAIN}x\r\n",
		"bob:{PLAIN}secret:Bob of sales\n",
		"\n \n\t# x\n  bob:{PLAIN}secret\n",
		"eve:x:y\rbob:{PLAIN}secret\r",
		"bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ= \n",
		"bob:{PLAIN}secret\nbob:{PLAIN}other\n",
	} {
		u, _ := parseUsers(t, text)
		if !u.CheckPassword([]byte("bob"), []byte("secret")) ||
			u.CheckPassword([]byte("bob"), []byte("other")) || u.CheckPassword([]byte("eve"), []byte("secret")) {
			t.Errorf("%q was parsed incorrectly", text)
		}
	}
	if _, reported := parseUsers(t, "bob\n"); !strings.HasPrefix(reported, "1: ignoring line without a colon") {
		t.Error(reported)
	}
}

// A correct password is verified again without the slow hash; a wrong one is never cached.
func TestSlowHashesAreCached(t *testing.T) { // not parallel, because it counts allocations
	var made atomic.Int32
	u := &Users{verifier: newVerifier(1), byName: map[string]*user{"bob": {passwordHash: passwordHash{isExpensiveToCompute: true, matches: func(p []byte) bool {
		made.Add(1)
		return string(p) == "secret"
	}}}}}
	for range 3 {
		if !u.CheckPassword([]byte("bob"), []byte("secret")) || u.CheckPassword([]byte("bob"), []byte("other")) {
			t.Fatal("misjudged")
		}
	}
	if n := made.Load(); n != 4 {
		t.Errorf("%d hashes for one right password and three wrong ones", n)
	}
	name := []byte("bob")
	secret := []byte("secret")
	if n := testing.AllocsPerRun(100, func() { u.CheckPassword(name, secret) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// Cached passwords and fast hashes do not wait while the slow hash limit is reached.
func TestSlowHashesDoNotBlockOthers(t *testing.T) {
	t.Parallel()
	begun := make(chan struct{})
	end := make(chan struct{})
	u, _ := parseUsers(t, "eve:{PLAIN}secret\nann:$1$s$g6MVG540q1A9FJTwmPkOH0\n")
	u.byName["bob"] = &user{passwordHash: passwordHash{isExpensiveToCompute: true, matches: func([]byte) bool {
		close(begun)
		<-end
		return true
	}}}
	if !u.CheckPassword([]byte("ann"), []byte("secret")) {
		t.Fatal("refused")
	}
	done := make(chan bool)
	go func() { done <- u.CheckPassword([]byte("bob"), []byte("x")) }()
	<-begun
	if !u.CheckPassword([]byte("ann"), []byte("secret")) || !u.CheckPassword([]byte("eve"), []byte("secret")) {
		t.Error("refused")
	}
	close(end)
	if !<-done {
		t.Error("the slow hash was not awaited")
	}
}

func TestErrorsIncludeLineNumber(t *testing.T) {
	t.Parallel()
	var reported []string
	name := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(name, []byte("\nbob\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := NewFileCache(func(err error) { reported = append(reported, err.Error()) }).Get([]byte(name)).Read(); err != nil {
		t.Error(err)
	}
	if len(reported) != 1 || !strings.HasPrefix(reported[0], name+":2: ") {
		t.Errorf("%q", reported)
	}
}

func FuzzUsers(f *testing.F) {
	for _, text := range []string{
		"bob:{PLAIN}secret\n",
		"\ufeffbob:x:y\r\n#\r\n",
		"a:$2y$04$lCZ7/dBhQG7dha9fm5gApu7Ofzbe3O9NgsBH5KD4S0X3Xu1EHjl2G",
		"a:$y$j75$ab./cdef$x",
		"a:$5$rounds=1000$b$c",
		"a:$apr1$$",
		"a:{SSHA}5en6G6MezRroT3XKqkdPOmY/BfQ=",
		"a:abNANd1rDfiNc",
		"a:$6$rounds=-1$b$c",
		"a:$1$$$$",
		"a\r\rb",
	} {
		f.Add([]byte(text), []byte("secret"))
	}
	f.Fuzz(func(t *testing.T, text, password []byte) {
		u, err := newVerifier(1).parse(text, func(line int, err error) {
			if line < 1 || err == nil {
				t.Errorf("line %d: %v", line, err)
			}
		})
		if err != nil || len(text) > 200 {
			return
		}
		for name := range u.byName {
			if strings.Contains(name, ":") || strings.Contains(name, "\n") {
				t.Errorf("user %q", name)
			}
			if s := string(text); strings.Contains(s, "rounds=") || strings.Contains(s, "$2") || strings.Contains(s, "$y$") {
				continue // the input controls the cost
			}
			if once := u.CheckPassword([]byte(name), password); once != u.CheckPassword([]byte(name), password) {
				t.Errorf("%q: the two password checks disagree", name)
			}
		}
	})
}
