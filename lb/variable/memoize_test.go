package variable

import (
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestEqualTemplatesAreSharedUntilAVariableIsAdded(t *testing.T) {
	t.Parallel()
	table := NewTable()
	addConstants(table, "a=old")
	first := mustCompile(t, table, "$a")
	if mustCompile(t, table, "$a") != first {
		t.Error("the template was compiled again")
	}
	addConstants(table, "a=new")
	if mustCompile(t, table, "$a") == first {
		t.Error("the template still refers to the replaced variable")
	}
}

func TestEqualRegexesShareProgramButNotPosition(t *testing.T) {
	t.Parallel()
	table := NewTable()
	compile := func(line int, noCase bool) *Regex {
		x, err := CompileRegex(table, config.Regex{Pattern: `\.php$`, NoCase: noCase, Pos: config.Pos{File: "f", Line: line}})
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	if second := compile(2, false); compile(1, false).regexProgram != second.regexProgram || compile(1, false).Pos().Line != 1 {
		t.Error("want one program with two positions")
	}
	if path := []byte("a.PHP"); compile(1, false).Match(nil, path) || !compile(1, true).Match(nil, path) {
		t.Error("patterns that differ in case sensitivity share a program")
	}
}
