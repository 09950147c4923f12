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
)

// stageDocs stages the shell completions, changelog and man pages. The binary generates the completions; the man pages
// come from its help and from docs.
func (r *release) stageDocs() error {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		script, err := output(r.binary, "completion", shell)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.stage, shell), []byte(script+"\n"), 0o644); err != nil {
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
	usage, err := r.usage()
	if err != nil {
		return err
	}
	running, err := os.ReadFile("docs/running.md")
	if err != nil {
		return err
	}
	if err := r.stageManPage("weir", 8, "load balancer that reads nginx's configuration", usage+manPageBody(string(running))); err != nil {
		return err
	}
	directives, err := os.ReadFile("docs/directives.md")
	if err != nil {
		return err
	}
	example, err := os.ReadFile("cmd/package/linux/weir.conf")
	if err != nil {
		return err
	}
	_, text, _ := strings.Cut(manPageBody(string(directives)), "-update`.\n") // drop the note on how the page is generated
	return r.stageManPage("weir.conf", 5, "configuration of weir", "# EXAMPLE\n\n"+codeBlock(string(example))+"\n# DESCRIPTION\n"+text)
}

// usage returns the help of the binary and each subcommand as a man page section.
func (r *release) usage() (string, error) {
	help, err := output(r.binary, "help")
	if err != nil {
		return "", err
	}
	_, help, _ = strings.Cut(help, "\n") // drop the version line
	text := "# SYNOPSIS\n\n" + codeBlock(help)
	_, commands, _ := strings.Cut(help, "\nCommands")
	for _, m := range regexp.MustCompile(`(?m)^  (\w+) +: `).FindAllStringSubmatch(commands, -1) {
		if m[1] == "help" || m[1] == "version" {
			continue
		}
		more, err := output(r.binary, "help", m[1])
		if err != nil {
			return "", err
		}
		text += "\n## weir " + m[1] + "\n\n" + codeBlock(more)
	}
	return text, nil
}

func codeBlock(text string) string { return "```\n" + strings.Trim(text, "\n") + "\n```\n" }

// manPageBody adapts a documentation page to a terminal. It drops the title and links and turns each table row into a
// definition list item.
func manPageBody(page string) string {
	_, text, _ := strings.Cut(page, "\n")
	text = regexp.MustCompile(`\[([^\]]+)\]\([^)]+\)`).ReplaceAllString(text, "$1")
	text = regexp.MustCompile(`(?m)^##`).ReplaceAllString(text, "#")
	text = regexp.MustCompile(`(?m)^\|.*\n\|[-|]+\|\n`).ReplaceAllString(text, "") // table headers
	return regexp.MustCompile(`(?m)^\| (.*?) \|(.*)\|$`).ReplaceAllStringFunc(text, func(row string) string {
		cells := strings.Split(strings.Trim(row, "| "), " | ")
		about := slices.DeleteFunc(cells[1:], func(cell string) bool { return strings.Trim(cell, " |") == "" })
		return cells[0] + "\n:   " + strings.Join(about, "; ") + "\n"
	})
}

// stageManPage converts Markdown to a man page.
func (r *release) stageManPage(name string, section int, about, text string) error {
	header := fmt.Sprintf("%% %s %d \"%s\" \"weir %s\"\n\n# NAME\n\n%s - %s\n\n", name, section, r.commitTime.Format(time.DateOnly), r.version, name, about)
	cmd := exec.Command("go", "run", r.md2man)
	cmd.Stdin, cmd.Stderr = strings.NewReader(header+text), os.Stderr
	page, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", r.md2man, err)
	}
	return r.stageGzipped(fmt.Sprintf("%s.%d.gz", name, section), page)
}

// stageGzipped writes a gzip-compressed file to the staging directory.
func (r *release) stageGzipped(name string, text []byte) error {
	compressed, err := gzipBytes(text)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.stage, name), compressed, 0o644)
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
