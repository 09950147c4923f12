package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/control"
)

const explainUsage = "usage: weir explain " + explainArguments

const explainArguments = "[-c FILE] [-p PREFIX] [-g DIRECTIVES] [--socket PATH] [--offline] [-H 'NAME: VALUE']... [-a ADDRESS] [METHOD] URL"

// explainCommand is a parsed `weir explain …`.
type explainCommand struct {
	flags
	socket  string
	offline bool
	request control.ExplainRequest
	stderr  io.Writer
}

// explain prints the steps that a request takes. Notes on where the answer comes from go to stderr.
func explain(args []string, stdout, stderr io.Writer) int {
	c := &explainCommand{stderr: stderr}
	var lines []string
	err := c.parse(args)
	if err == nil {
		lines, err = c.run()
	}
	if err != nil {
		return new(nodeCommand).reportError(err, stderr)
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(stdout, printable(line)); err != nil {
			return exitRefused
		}
	}
	return 0
}

// run queries the weir that runs the configuration file. If there is none it evaluates the file, and says why.
func (c *explainCommand) run() ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	o := c.options(c.stderr)
	switch {
	case c.offline:
		return node.Explain(o, c.request)
	case c.socket != "":
		lines, err := (&control.Client{Path: c.socket}).Explain(ctx, c.request)
		return lines, explainUnsupported(err)
	}
	at, err := node.Locate(o)
	if err != nil {
		return nil, err
	}
	client := &control.Client{Path: at.Socket}
	running, err := client.Configuration(ctx)
	same, edited := at.Compare(running)
	var why string
	switch {
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		why = "weir is not running"
	case control.IsUnsupported(err):
		why = "the running weir is an older version"
	case err != nil:
		why = fmt.Sprintf("cannot query the running weir (%v)", err)
	case !same:
		why = "the running weir uses " + running.File
	default:
		if edited {
			c.note("the configuration file has changed since it was loaded; this is the answer of the running weir, --offline evaluates the file")
		}
		return client.Explain(ctx, c.request)
	}
	c.note(why + "; this answer comes from the configuration file only, without runtime changes, health, sessions or keyval changes")
	return node.Explain(o, c.request)
}

func (c *explainCommand) note(text string) { fmt.Fprintf(c.stderr, "weir: %s\n", printable(text)) }

// parse parses the arguments. A short option's value may follow without a space.
func (c *explainCommand) parse(args []string) error {
	var words []string
	for len(args) > 0 {
		word := args[0]
		args = args[1:]
		if len(word) < 2 || word[0] != '-' {
			words = append(words, word)
			continue
		}
		if word == "--offline" {
			c.offline = true
			continue
		}
		name, value := word[:2], word[2:]
		if name == "--" {
			name, value, _ = strings.Cut(word, "=")
		}
		if value == "" {
			if len(args) == 0 {
				return errors.New(explainUsage)
			}
			value, args = args[0], args[1:]
		}
		if err := c.set(name, value); err != nil {
			return err
		}
	}
	switch len(words) {
	case 1:
		c.request.Method, c.request.URL = "GET", words[0]
	case 2:
		c.request.Method, c.request.URL = strings.ToUpper(words[0]), words[1]
	default:
		return errors.New(explainUsage)
	}
	return nil
}

// set stores the value of an option.
func (c *explainCommand) set(name, value string) (err error) {
	switch name {
	case "-H":
		c.request.Header = append(c.request.Header, value)
	case "-a":
		if c.request.Client, err = netip.ParseAddr(value); err != nil {
			return fmt.Errorf("-a takes the address of a client, not %q", value)
		}
	case "-c", "-p", "-g":
		dst, _ := c.valueOption(name[1])
		*dst = value
	case "--socket":
		c.socket = value
	default:
		return errors.New(explainUsage)
	}
	return nil
}
