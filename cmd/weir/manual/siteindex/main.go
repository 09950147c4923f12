// Command siteindex prints the search index of the Markdown files in the current directory, as JSON. `make site` runs it.
package main

import (
	"fmt"
	"os"

	"github.com/weir-lb/weir/cmd/weir/manual"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "siteindex:", err)
		os.Exit(1)
	}
}

func run() error {
	m, err := manual.Load(os.DirFS("."))
	if err != nil {
		return err
	}
	index, err := m.SiteIndex()
	if err != nil {
		return err
	}
	_, err = os.Stdout.Write(index)
	return err
}
