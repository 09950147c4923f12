package config

import (
	"iter"
	"path/filepath"
	"regexp"
	"strings"
)

// GuessPIDAndDataPaths returns candidate values of the pid and data directives in a configuration that Load rejects. It scans each
// line separately and follows includes, so an error does not hide later lines. The results are guesses: they include
// any word that follows "pid" or "data".
func GuessPIDAndDataPaths(opts Options) (pids, dirs []string) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, nil
	}
	directive := regexp.MustCompile(`(?:^|[\s;{}])(pid|data|include)\s+(?:"([^"]+)"|'([^']+)'|([^\s;{}"']+))`)
	comment := regexp.MustCompile(`(?:^|[\s;{}])#.*`)
	texts := []string{o.Globals}
	seen := map[string]bool{}
	read := func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		if text, err := o.ReadFile(name); err == nil {
			texts = append(texts, string(NormalizeFileText(text)))
		}
	}
	read(o.File)
	for i := 0; i < len(texts); i++ {
		for line := range strings.Lines(texts[i]) {
			for _, m := range directive.FindAllStringSubmatch(comment.ReplaceAllString(line, ""), -1) {
				value := m[2] + m[3] + m[4]
				switch m[1] {
				case "pid":
					pids = append(pids, absPath(o.Prefix, value))
				case "data":
					dirs = append(dirs, absPath(o.Prefix, value))
				default:
					names, _ := o.Glob(absPath(filepath.Dir(o.File), value)) // a bad pattern matches nothing
					for _, name := range names {
						read(name)
					}
				}
			}
		}
	}
	return pids, dirs
}

// IncludeArgs returns the arguments of the include directives in the text of one file, up to its first syntax error.
func IncludeArgs(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for words := range directiveWords(text) {
			if len(words) == 2 && words[0] == "include" && !yield(words[1]) {
				return
			}
		}
	}
}

// directiveWords returns the name and arguments of each directive in the text of one file, up to its first syntax error.
func directiveWords(text []byte) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		l := newLexer("", NormalizeFileText(text))
		for {
			words, end, err := l.next()
			if err != nil || end == endFile || !yield(words) {
				return
			}
		}
	}
}
