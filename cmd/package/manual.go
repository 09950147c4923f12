package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config/reference"
)

// stageDocs stages the manual, shell completions, changelog and man pages. The binary generates the completions; the man pages
// come from its help and from the directive reference.
func (r *releaseBuilder) stageDocs() error {
	if err := r.stageManual(); err != nil {
		return err
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		script, err := commandOutput(r.hostBinaryPath, "completion", shell)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.stagingDir, shell), []byte(script+"\n"), 0o644); err != nil {
			return err
		}
	}
	changes, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return err
	}
	if err := r.stageGzipped("changelog.gz", changes); err != nil {
		return err
	}
	commands, err := commandOutput(r.hostBinaryPath, "help", "--markdown")
	if err != nil {
		return err
	}
	_, commands, _ = strings.Cut(commands, "-->") // drop the Markdown help's title and the HTML comment that marks it as generated
	commands = regexp.MustCompile(`(?m)^## [A-Z].*`).ReplaceAllStringFunc(commands, strings.ToUpper)
	text := manPageBody(commands) + "\n\n# SEE ALSO\n\n**weir.conf**(5)\n"
	if err := r.stageManPage("weir", 8, "clustered load balancer that runs nginx configurations", text); err != nil {
		return err
	}
	example, err := os.ReadFile("cmd/package/linux/weir.conf")
	if err != nil {
		return err
	}
	// Demote the headings, so that each directive is a man page subsection.
	text = manPageBody(strings.ReplaceAll(reference.ManPageMarkdown(), "\n##", "\n####"))
	return r.stageManPage("weir.conf", 5, "weir configuration file", "# EXAMPLE\n\n"+codeBlock(string(example))+"\n# DESCRIPTION\n"+text)
}

// manualFiles returns the pages and images of the manual. They are packaged under the same paths, so that their links work.
func manualFiles() []string {
	files := []string{"README.md", "CHANGELOG.md", "GLOSSARY.md", "SECURITY.md"}
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md", "images/*.svg", "images/*.png"} {
		matches, _ := filepath.Glob("docs/" + pattern) // fails only for a malformed pattern
		files = append(files, matches...)
	}
	return files
}

func (r *releaseBuilder) stageManual() error {
	for _, file := range manualFiles() {
		staged := filepath.Join(r.stagingDir, "manual", file)
		if err := os.MkdirAll(filepath.Dir(staged), 0o755); err != nil {
			return err
		}
		if err := copyFile(file, staged, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func codeBlock(text string) string { return "```\n" + strings.Trim(text, "\n") + "\n```\n" }

// manPageBody adapts a documentation page to a terminal. It drops the title and links and turns each table row into a
// definition list item.
func manPageBody(page string) string {
	_, text, _ := strings.Cut(page, "\n")
	text = regexp.MustCompile(`\[([^\]]+)\]\([^)]+\)`).ReplaceAllString(text, "$1")
	text = regexp.MustCompile(`(?m)^##`).ReplaceAllString(text, "#")
	text = regexp.MustCompile(`(?m)^\|.*\n\|[-|]+\|\n`).ReplaceAllString(text, "") // remove table headers
	return regexp.MustCompile(`(?m)^\| (.*?) \|(.*)\|$`).ReplaceAllStringFunc(text, func(row string) string {
		cells := strings.Split(strings.Trim(row, "| "), " | ")
		about := slices.DeleteFunc(cells[1:], func(cell string) bool { return strings.Trim(cell, " |") == "" })
		return cells[0] + "\n:   " + strings.Join(about, "; ") + "\n"
	})
}

// stageManPage converts Markdown to a man page.
func (r *releaseBuilder) stageManPage(name string, section int, about, text string) error {
	header := fmt.Sprintf("%% %s %d \"%s\" \"weir %s\"\n\n# NAME\n\n%s - %s\n\n", name, section, r.commitTime.Format(time.DateOnly), r.version, name, about)
	cmd := exec.Command("go", "run", r.md2manModule)
	cmd.Stdin = strings.NewReader(header + text)
	cmd.Stderr = os.Stderr
	page, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", r.md2manModule, err)
	}
	return r.stageGzipped(fmt.Sprintf("%s.%d.gz", name, section), page)
}

// stageGzipped writes a gzip-compressed file to the staging directory.
func (r *releaseBuilder) stageGzipped(name string, text []byte) error {
	compressed, err := gzipBytes(text)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.stagingDir, name), compressed, 0o644)
}

func gzipBytes(text []byte) ([]byte, error) {
	var compressed bytes.Buffer
	z, err := gzip.NewWriterLevel(&compressed, gzip.BestCompression)
	if err == nil {
		_, err = z.Write(text)
	}
	if err == nil {
		err = z.Close()
	}
	return compressed.Bytes(), err
}
