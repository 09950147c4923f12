package config

import (
	"path/filepath"
	"regexp"
	"strings"
)

// ScanPaths returns the possible values of the directives pid and data in a configuration that Load rejects. It looks at
// each line by itself and follows includes, so an error does not hide what comes after it. The results are guesses: any
// word that follows "pid" or "data" is among them.
func ScanPaths(opts Options) (pids, dirs []string) {
	o, err := opts.complete()
	if err != nil {
		return nil, nil
	}
	directive := regexp.MustCompile(`(?:^|[\s;{}])(pid|data|include)\s+(?:"([^"]+)"|'([^']+)'|([^\s;{}"']+))`)
	comment := regexp.MustCompile(`(?:^|[\s;{}])#.*`)
	texts, seen := []string{o.Globals}, map[string]bool{}
	read := func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		if text, err := o.ReadFile(name); err == nil {
			texts = append(texts, strings.TrimPrefix(string(text), "\ufeff"))
		}
	}
	read(o.File)
	for i := 0; i < len(texts); i++ {
		for line := range strings.Lines(texts[i]) {
			for _, m := range directive.FindAllStringSubmatch(comment.ReplaceAllString(line, ""), -1) {
				switch value := m[2] + m[3] + m[4]; m[1] {
				case "pid":
					pids = append(pids, absolute(o.Prefix, value))
				case "data":
					dirs = append(dirs, absolute(o.Prefix, value))
				default:
					names, _ := o.Glob(absolute(filepath.Dir(o.File), value)) // a bad pattern matches nothing
					for _, name := range names {
						read(name)
					}
				}
			}
		}
	}
	return pids, dirs
}
