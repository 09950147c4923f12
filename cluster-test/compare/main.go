package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

const usage = `usage: compare

  SEED=n        seed of the first case (1)
  COUNT=n       number of HTTP cases for nginx (100); the number of each other kind is in proportion
  PARTS=list    some of nginx,standalone,ingress,cluster (all); the last three compare WEIR with BEFORE
  WEIR=build    a weir binary or a commit (the working tree)
  BEFORE=build  a weir binary or a commit (the last release)
  SHORTEN=0     report a case without minimizing it`

// The parts of a comparison. All but the first compare two builds of weir.
const (
	nginxPart      = "nginx"
	standalonePart = "standalone"
	ingressPart    = "ingress"
	clusterPart    = "cluster"
)

// paramsDir holds the packages' fastcgi_params and similar files.
const paramsDir = "config/includes/params"

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	c, err := newComparison(os.Getenv, os.Stdout)
	if err == nil {
		err = c.run(ctx)
	}
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// comparison is one run of the program.
type comparison struct {
	seed, count   uint64
	parts         []string
	before, after build
	shortens      bool
	needsPrograms bool
	out           io.Writer

	files    string // directory of www, a.crt and a.key, the binaries and the proxies' directories
	failed   int    // number of cases that differ
	findings []finding
}

// newComparison returns the comparison that the environment selects.
func newComparison(getenv func(string) string, out io.Writer) (*comparison, error) {
	seed, err := strconv.ParseUint(cmp.Or(getenv("SEED"), "1"), 10, 64)
	count, err2 := strconv.ParseUint(cmp.Or(getenv("COUNT"), "100"), 10, 64)
	if err := errors.Join(err, err2); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, usage)
	}
	allParts := []string{nginxPart, standalonePart, ingressPart, clusterPart}
	c := &comparison{
		seed:          seed,
		count:         count,
		parts:         allParts,
		before:        build{source: cmp.Or(getenv("BEFORE"), testbuild.LastRelease)},
		after:         build{source: getenv("WEIR")},
		shortens:      getenv("SHORTEN") != "0",
		needsPrograms: getenv("WEIR_NEED_PROGRAMS") != "",
		out:           out,
	}
	if list := getenv("PARTS"); list != "" {
		c.parts = strings.Split(list, ",")
	}
	for _, part := range c.parts {
		if !slices.Contains(allParts, part) {
			return nil, fmt.Errorf("unknown part %q\n%s", part, usage)
		}
	}
	return c, nil
}

// run runs the selected parts. It fails if a case differs.
func (c *comparison) run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "weir-compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c.files = dir
	if err := c.prepare(ctx); err != nil {
		return err
	}
	for _, part := range c.parts {
		if err := c.runPart(ctx, part); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	if c.failed > 0 {
		return fmt.Errorf("%d cases differ", c.failed)
	}
	return ctx.Err()
}

// prepare provides the files and the builds that the parts need.
func (c *comparison) prepare(ctx context.Context) error {
	if err := writeFiles(c.files); err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(c.files, "params"), os.DirFS(filepath.Join(program.RepoRoot(), paramsDir))); err != nil {
		return err
	}
	fmt.Fprintln(c.out, "preparing the builds; the first time takes a few minutes")
	if err := c.after.locate(ctx, filepath.Join(c.files, "after")); err != nil {
		return err
	}
	if slices.Equal(c.parts, []string{nginxPart}) {
		return nil
	}
	return c.before.locate(ctx, filepath.Join(c.files, "before"))
}

func (c *comparison) runPart(ctx context.Context, part string) error {
	if part == nginxPart {
		fmt.Fprintf(c.out, "--- nginx and %s\n", c.after)
		return c.compareWithNginx(ctx)
	}
	fmt.Fprintf(c.out, "--- %s: %s and %s\n", part, c.before, c.after)
	network, err := startNetwork()
	defer network.stop()
	if err != nil {
		return err
	}
	pair := &buildPair{comparison: c, network: network, part: part}
	switch part {
	case standalonePart:
		return pair.compareStandalone(ctx)
	case ingressPart:
		return pair.compareIngresses(ctx)
	}
	return pair.compareInCluster(ctx)
}

// share returns the number of cases for a kind that has one for every n HTTP cases of nginx, but at least minimum if COUNT allows.
func (c *comparison) share(n, minimum uint64) uint64 { return max(c.count/n, min(c.count, minimum)) }
