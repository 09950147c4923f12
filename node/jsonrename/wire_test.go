package jsonrename_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

// TestWireNames pins every wire tag in the source, also those of unexported types. Stored data and other nodes use these names, so the
// last column may gain lines but never change.
func TestWireNames(t *testing.T) {
	t.Parallel()
	root := os.DirFS("../..")
	var lines []string
	for _, dir := range []string{"api", "cmd", "config", "consensus", "discovery", "gossip", "internal", "lb", "node"} {
		err := fs.WalkDir(root, dir, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(root, file)
			if strings.Contains(string(source), `wire:"`) {
				lines = append(lines, wireNames(t, file, source)...)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(lines)
	golden.Compare(t, "testdata/wire.txt", strings.Join(lines, ""))
}

// wireNames returns a line for each field in a Go file that has a wire tag.
func wireNames(t *testing.T, file string, source []byte) (lines []string) {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, 0)
	if err != nil {
		t.Fatal(err)
	}
	owner := ""
	for node := range ast.Preorder(parsed) {
		if spec, ok := node.(*ast.TypeSpec); ok {
			owner = spec.Name.Name
		}
		field, ok := node.(*ast.Field)
		if !ok || field.Tag == nil {
			continue
		}
		if name, found := reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Lookup("wire"); found {
			lines = append(lines, fmt.Sprintf("%s %s.%s %s\n", path.Dir(file), owner, field.Names[0], name))
		}
	}
	return lines
}
