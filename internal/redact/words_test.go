package redact

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

var isListableWord = matcher(`(?:--?)?[A-Za-z][A-Za-z\d_'-]{0,31}`, `i/o`)

// addWords adds the name of a Go file, and the words of its string literals. With onlySentences, a literal needs several words.
func addWords(t *testing.T, words map[string]bool, file string, onlySentences bool) {
	t.Helper()
	if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
		return
	}
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !onlySentences {
		words[filepath.Base(file)] = true
		words[filepath.Base(filepath.Dir(file))] = true
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		text, _ := strconv.Unquote(literal) // other tokens yield no text
		if kind != token.STRING || (onlySentences && !strings.Contains(text, " ")) {
			continue
		}
		for field := range strings.FieldsFuncSeq(text, func(c rune) bool { return strings.ContainsRune(" \t\n\"=,", c) }) {
			field, _, _ = strings.Cut(field, "%")
			if _, word, _ := splitPunctuation(field); isListableWord(word) {
				words[word] = true
			}
		}
	}
}

// addLibraryWords adds the words of the packages whose errors weir logs.
func addLibraryWords(t *testing.T, words map[string]bool) {
	t.Helper()
	const packages = `syscall os os/exec io io/fs internal/poll internal/oserror context strconv net net/http net/url crypto/tls crypto/x509
		encoding/json compress/gzip github.com/hashicorp/raft github.com/hashicorp/memberlist github.com/quic-go/quic-go go.etcd.io/bbolt/errors`
	args := []string{"list", "-f", `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`}
	files, err := exec.CommandContext(t.Context(), "go", append(args, strings.Fields(packages)...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	for file := range strings.SplitSeq(string(files), "\n") {
		addWords(t, words, file, true)
	}
	for word := range strings.FieldsSeq("EOF dereference bounds divide goroutine runtime slice pointer assignment conversion") {
		words[word] = true
	}
}

// TestWordListCoversMessages tolerates a few new words, because a missing one is only hidden.
func TestWordListCoversMessages(t *testing.T) {
	t.Parallel()
	words := map[string]bool{}
	for dir := range strings.FieldsSeq("api config consensus discovery gossip internal lb node") {
		err := filepath.WalkDir(filepath.Join("../..", dir), func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && (strings.Contains(d.Name(), "test") || d.Name() == "node_modules") {
				return fs.SkipDir
			}
			addWords(t, words, path, false)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if golden.Updating() {
		addLibraryWords(t, words)
		golden.Compare(t, "words.txt", strings.Join(slices.Sorted(maps.Keys(words)), "\n")+"\n")
		return
	}
	if missing := slices.DeleteFunc(slices.Sorted(maps.Keys(words)), New().isWord); len(missing) > 100 {
		t.Errorf(`"weir debug" hides these words of weir's own messages; run "go test ./internal/redact -update": %q`, missing)
	}
}
