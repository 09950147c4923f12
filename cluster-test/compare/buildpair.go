package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// buildPair runs the cases of one part on the two builds.
type buildPair struct {
	*comparison
	*network
	part string
}

// finding is a difference between the two builds, with its circumstances.
type finding struct {
	difference
	part string
	conf string // the configuration, the lines of service, or the manifests

	// Only a buildCase has these.
	step          *step
	before, after observation
}

// buildCase is a case that only compares two builds.
type buildCase interface {
	// run starts the nodes, sends the requests, and returns all differences.
	run(ctx context.Context, p *buildPair) ([]finding, error)

	// shrink returns the finding of the smallest case that still has f.
	shrink(ctx context.Context, p *buildPair, f finding) finding
}

// compareCases runs count cases of one kind.
func (p *buildPair) compareCases(ctx context.Context, kind string, count uint64, generate func(seed uint64) buildCase) error {
	start := time.Now()
	failed := 0
	for n := p.seed; n < p.seed+count && ctx.Err() == nil; n++ {
		c := generate(n)
		found, err := p.reproduce(ctx, c)
		if err != nil {
			return fmt.Errorf("%s case %d: %w", kind, n, err)
		}
		if len(found) > 0 {
			failed++
			p.findings = append(p.findings, found...)
			p.report(ctx, fmt.Sprint(kind, " case ", n), c, found)
		}
	}
	fmt.Fprintf(p.out, "%d %s cases from seed %d in %.0f s: %d passed, %d failed\n",
		count, kind, p.seed, time.Since(start).Seconds(), int(count)-failed, failed)
	p.failed += failed
	return nil
}

// unexpected runs a case, and returns the differences that are not corrected results.
func (p *buildPair) unexpected(ctx context.Context, c buildCase) ([]finding, error) {
	found, err := c.run(ctx, p)
	return slices.DeleteFunc(found, p.isCorrected), err
}

// reproduce returns the unexpected differences that two runs of a case have in common. On a busy machine, a request can time out.
func (p *buildPair) reproduce(ctx context.Context, c buildCase) ([]finding, error) {
	first, err := p.unexpected(ctx, c)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	second, err := p.unexpected(ctx, c)
	return slices.DeleteFunc(second, func(f finding) bool { return !slices.ContainsFunc(first, f.isRepeatedBy) }), err
}

func (f finding) isRepeatedBy(other finding) bool {
	return other.step == f.step && other.what == f.what
}

// kind returns the aspect that differs, and what preceded the request.
func (f finding) kind() string {
	switch {
	case f.step.login != nil:
		return f.what + " with a session"
	case f.step.purges:
		return f.what + " after a purge"
	}
	return f.what
}

// report prints the first finding of each kind. The others usually have the same cause.
func (p *buildPair) report(ctx context.Context, name string, c buildCase, found []finding) {
	counts := map[string]int{}
	for _, f := range found {
		counts[f.kind()]++
	}
	for _, f := range found {
		count := counts[f.kind()]
		if count == 0 {
			continue
		}
		delete(counts, f.kind())
		if p.shortens {
			f = c.shrink(ctx, p, f)
		}
		fmt.Fprintf(p.out, "=== %s differs in %s, for %d requests such as this\n%s", name, f.kind(), count, f.conf)
		label := buildLabels()[f.step.side]
		switch {
		case f.step.login != nil:
			fmt.Fprintf(p.out, "  %s (the cookies are those of %q)\n", f.step.login.request, label)
		case f.step.purges && f.part == clusterPart:
			fmt.Fprintf(p.out, "  weir cache purge, on %q\n", label)
		}
		fmt.Fprintf(p.out, "> %s\n", f.request)
		writeResults(p.out, buildLabels(), f.before.describe(f.what), f.after.describe(f.what))
	}
}
