package archives

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/program"
)

// formatsInNoArchive says why no archive has a format. The reason "new in VERSION" holds until that version has its archive.
func formatsInNoArchive() map[string]string {
	return map[string]string{
		"Raft level 2":          "it needs a leader with a wrong clock",
		"data/raft/lost":        "only its existence matters",
		"data/retired":          "only its existence matters",
		"data/bootstrap":        "only its existence matters",
		"data/config-loading.*": "only its name matters",
		"data/config-crashed.*": "only its name matters",
		"data/recover.json":     "the node that writes it renames it at once",
		"data/join-claim":       "it exists only after a join has failed",
		"data/keyval-*.json":    "new in 0.4.0",
		"keyval-time/ZONE/KEY":  "new in 0.4.0",
		"partial-answers":       "new in 0.4.0",

		"Saved runtime changes": "new in 0.4.0",
		"data/ups.json":         "new in 0.4.0",
		"data/sticky-key.json":  "new in 0.4.0",

		"files/cache/purges":            "it exists only for the moment that a purge takes",
		"Members of an Ingress cluster": "Kubernetes stores it",
	}
}

// namesOutsideDataDir gives the name in an archive for each row of the table of files whose location is not in the data directory.
func namesOutsideDataDir() map[string]string {
	return map[string]string{
		"Term and vote":     "data/raft/raft.db",
		"Upstream servers":  "files/*.state",
		"Key-value entries": "files/*.json",
		"Cached responses":  "files/cache/?/??/*",
		"Pending purges":    "files/cache/purges",
		"Join token":        "weir?-",
	}
}

// TestArchivesHaveEveryStoredFormat looks in the archives for each file and document that formats.md lists, and for each version of
// the Raft log, snapshots and backups.
func TestArchivesHaveEveryStoredFormat(t *testing.T) {
	archived := map[string]bool{}
	for _, files := range readArchives(t) {
		for name, file := range files {
			for _, format := range formatsOfFile(t, name, file.data) {
				archived[format] = true
			}
		}
	}
	excuses := formatsInNoArchive()
	for _, format := range storedFormats(t) {
		isArchived := slices.ContainsFunc(slices.Collect(maps.Keys(archived)), patternOf(format).MatchString)
		reason, isExcused := excuses[format]
		delete(excuses, format)
		if version, ok := strings.CutPrefix(reason, "new in "); ok {
			_, err := os.Stat(filepath.Join("testdata", version+archiveSuffix))
			isExcused = errors.Is(err, os.ErrNotExist)
		}
		switch {
		case !isArchived && !isExcused:
			t.Errorf(`no archive has %q: store it in sites_test.go, and list it in formatsInNoArchive as "new in VERSION"`, format)
		case isArchived && reason != "":
			t.Errorf("an archive has %q: delete it from formatsInNoArchive", format)
		}
	}
	for format := range excuses {
		t.Errorf("formats.md does not list %q: delete it from formatsInNoArchive", format)
	}
}

// storedFormats returns the names of all stored formats. They may have wildcards and upper-case placeholders.
func storedFormats(t *testing.T) (formats []string) {
	text, err := os.ReadFile(filepath.Join(program.RepoRoot(), "docs/internals/formats.md"))
	must(t, err)
	code := regexp.MustCompile("`([^`]+)`")
	for _, row := range tableRows(t, string(text), "Files") {
		known := len(formats)
		for _, location := range code.FindAllStringSubmatch(row[1], -1) {
			if strings.HasPrefix(location[1], "data") {
				formats = append(formats, location[1])
			}
		}
		if len(formats) == known {
			title := regexp.MustCompile(`\[|]\(.*?\)`).ReplaceAllString(row[0], "")
			if name, ok := namesOutsideDataDir()[title]; ok {
				title = name
			}
			formats = append(formats, title)
		}
	}
	for _, row := range tableRows(t, string(text), "Replicated documents") {
		for _, key := range code.FindAllStringSubmatch(row[0], -1) {
			formats = append(formats, key[1])
		}
	}
	for level := range state.MaxFeatureLevel {
		formats = append(formats, fmt.Sprint("Raft level ", level+1))
	}
	format := ""
	for _, row := range tableRows(t, string(text), "Versions") {
		if row[0] != "" {
			format = row[0]
		}
		if format == "Snapshot" || format == "Backup" {
			formats = append(formats, format+" "+row[1])
		}
	}
	return append(formats, "Snapshot 1", "weir1-", "weir2-")
}

// tableRows returns the cells of the table in a section, without its header.
func tableRows(t *testing.T, page, heading string) (rows [][]string) {
	_, section, _ := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if line, ok := strings.CutPrefix(line, "|"); ok {
			cells := strings.Split(line, "|")
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			rows = append(rows, cells)
		}
	}
	if len(rows) <= 2 {
		t.Fatalf("formats.md has no table under %q", heading)
	}
	return rows[2:]
}

// patternOf returns the pattern for a name of storedFormats.
func patternOf(format string) *regexp.Regexp {
	pattern := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(format))
	return regexp.MustCompile("^" + regexp.MustCompile(`[A-Z][A-Z0-9 ]+\b`).ReplaceAllString(pattern, ".+") + "$")
}

// formatsOfFile returns the file's name within its node's prefix, and the names of the formats in it.
func formatsOfFile(t *testing.T, name string, data []byte) []string {
	_, inPrefix, _ := strings.Cut(name, "/")
	formats := []string{inPrefix}
	firstLine, _, _ := bytes.Cut(data, []byte("\n"))
	switch path.Base(name) {
	case reportFile:
		formats = append(formats, regexp.MustCompile(`weir\d-`).FindAllString(string(data), -1)...)
	case backupFile:
		formats = append(formats, strings.Replace(string(firstLine), "weir backup", "Backup", 1))
	case "state.bin", "lkg.bin":
		formats = append(formats, strings.Replace(string(firstLine), "weir state", "Snapshot", 1))
		s, err := state.ReadSnapshot(bytes.NewReader(data))
		must(t, err)
		for key := range s.Documents("") {
			formats = append(formats, key)
		}
	case "raft.db":
		formats = append(formats, raftLevels(data)...)
	}
	return formats
}

// raftLevels finds the commands in a Raft store by their magic number and their checksum.
func raftLevels(store []byte) (levels []string) {
	const magic, actorOffset, checksumSize = "\x7e\x57", 24, 4
	for {
		start := bytes.Index(store, []byte(magic))
		if start < 0 || len(store)-start < 512 {
			return levels
		}
		command := store[start:]
		store = command[len(magic):]
		payload := actorOffset + 1 + int(command[actorOffset]) + 4
		end := payload + int(binary.BigEndian.Uint32(command[payload-4:])) + checksumSize
		if level, err := state.RequiredFeatureLevel(command[:min(end, len(command))]); err == nil {
			levels = append(levels, fmt.Sprint("Raft level ", level))
		}
	}
}
