package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/examples/selfsigned"
)

const usage = `usage: compare

  SEED=n     seed of the first case (1)
  COUNT=n    number of cases (100); a third as many use FastCGI, uwsgi and SCGI, each over HTTP/1, 2 and 3
  WEIR=file  the weir binary (bin/weir)`

// paramsDir holds the packages' fastcgi_params and similar files.
const paramsDir = "internal/includes/params"

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := compare(ctx, os.Getenv, os.Stdout)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// compare runs the cases selected by the environment.
func compare(ctx context.Context, getenv func(string) string, w io.Writer) error {
	seed, err := strconv.ParseUint(cmp.Or(getenv("SEED"), "1"), 10, 64)
	count, err2 := strconv.ParseUint(cmp.Or(getenv("COUNT"), "100"), 10, 64)
	if err := errors.Join(err, err2); err != nil {
		return fmt.Errorf("%w\n%s", err, usage)
	}
	dir, err := os.MkdirTemp("", "weir-compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	p, err := newProxyPair(dir, cmp.Or(getenv("WEIR"), "bin/weir"))
	if err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(dir, "params"), os.DirFS(paramsDir)); err != nil {
		return fmt.Errorf("copy the parameter files; run compare in the repository's root: %w", err)
	}
	all := []series{
		{kind: "HTTP", generate: newTrial, count: count},
		{kind: "FastCGI, uwsgi and SCGI", generate: newCGITrial, count: max(count/3, min(count, 3)), overEachProtocol: true},
		{kind: "odd header", generate: newOriginOddHeaderTrial, count: min(count, 3), overEachProtocol: true},
	}
	servers, err := startApplicationServers(ctx, dir)
	switch {
	case errors.Is(err, exec.ErrNotFound) && getenv("WEIR_NEED_PROGRAMS") == "":
		fmt.Fprintln(w, "skipping PHP-FPM and uWSGI:", err)
	case err != nil:
		return err
	default:
		defer servers.stop()
		if err := p.checkApplicationsRespond(ctx, servers); err != nil {
			return err
		}
		all = append(all, series{kind: "PHP-FPM and uWSGI", generate: servers.newTrial, count: max(count/25, min(count, 4)), overEachProtocol: true})
	}
	found := 0
	for _, s := range all {
		differing, err := p.compareSeries(ctx, s, seed, w)
		if err != nil {
			return err
		}
		found += differing
	}
	inStream, err := p.compareStream(ctx, seed, count, w)
	if err != nil {
		return err
	}
	if found+inStream > 0 {
		return fmt.Errorf("%d cases differ", found+inStream)
	}
	return ctx.Err()
}

// series is a run of consecutive cases of one kind.
type series struct {
	kind             string
	generate         func(seed uint64) trial
	count            uint64
	overEachProtocol bool // each case runs over HTTP/1, HTTP/2 and HTTP/3
}

// compareSeries runs a series and returns how many of its cases differ.
func (p *proxyPair) compareSeries(ctx context.Context, s series, seed uint64, w io.Writer) (found int, err error) {
	start := time.Now()
	skipped := 0
	tried := 0
	for n := seed; n < seed+s.count && ctx.Err() == nil; n++ {
		trials := []trial{s.generate(n)}
		if s.overEachProtocol {
			trials = overEachProtocol(trials[0])
		}
		for _, t := range trials {
			tried += len(t.requests)
		}
		differs, err := p.compareCase(ctx, n, trials, w)
		switch {
		case errors.Is(err, errRejectedByNginx):
			skipped++
		case err != nil:
			return 0, fmt.Errorf("%s case %d: %w", s.kind, n, err)
		case differs:
			found++
		}
	}
	fmt.Fprintf(w, "%d %s cases from seed %d with %d requests in %.0f s: %d passed, %d failed, %d skipped\n",
		s.count, s.kind, seed, tried, time.Since(start).Seconds(), int(s.count)-found-skipped, found, skipped)
	return found, nil
}

// compareCase runs the trials of one case, and reports the first unknown difference that reproduces. The other differences
// usually have the same cause.
func (p *proxyPair) compareCase(ctx context.Context, number uint64, trials []trial, w io.Writer) (differs bool, err error) {
	for _, t := range trials {
		list, err := p.run(ctx, &t)
		if err != nil {
			return false, err
		}
		for _, d := range list {
			if knownReason(&t, d) != nil {
				continue
			}
			smaller := t
			again, err := p.shrink(ctx, &smaller, d)
			if err != nil {
				return false, err
			}
			if again != nil {
				report(w, number, &smaller, again)
				return true, nil
			}
		}
	}
	return false, nil
}

func report(w io.Writer, number uint64, t *trial, d *difference) {
	text, _ := render(t.conf, t.removed)
	fmt.Fprintf(w, "=== case %d differs in %s\n%s", number, d.what, text)
	for _, q := range t.requests {
		mark := "  "
		if q == d.request {
			mark = "> "
		}
		fmt.Fprintf(w, "%s%s\n", mark, q)
	}
	format := "nginx: %s\nweir:  %s\n\n"
	if d.what == differsInHTTP3 {
		format = "h2:    %s\nh3:    %s\n\n"
	}
	fmt.Fprintf(w, format, strings.ReplaceAll(d.nginx, "\n", "\n       "), strings.ReplaceAll(d.weir, "\n", "\n       "))
}

// newProxyPair sets up nginx and weir, their upstream servers and the files that both serve.
func newProxyPair(dir, weir string) (*proxyPair, error) {
	if _, err := exec.LookPath("nginx"); err != nil {
		return nil, errors.New("nginx is not installed: apt-get install nginx-light")
	}
	weir, err := filepath.Abs(weir)
	if err != nil {
		return nil, err
	}
	p := &proxyPair{files: dir}
	if err := writeFiles(dir); err != nil {
		return nil, err
	}
	ports, err := freePorts(4)
	if err != nil {
		return nil, err
	}
	make := func(name, host, program string, args func(dir, conf string) []string) (*proxy, error) {
		x := &proxy{name: name, program: program, args: args, dir: filepath.Join(dir, name), httpAddr: host + ports[0], tlsAddr: host + ports[1]}
		if err := os.Mkdir(x.dir, 0o755); err != nil {
			return nil, err
		}
		x.origin, err = newOrigin(host + ports[2])
		return x, err
	}
	p.nginx, err = make("nginx", "127.0.0.2:", "nginx", func(dir, conf string) []string {
		return []string{"-p", dir, "-c", conf, "-e", "stderr", "-g", "daemon off; master_process off; pid " + dir + "/pid;"}
	})
	if err != nil {
		return nil, err
	}
	weirArgs := func(dir, conf string) []string {
		return []string{"-p", dir, "-c", conf, "-e", "stderr", "-g", "pid " + dir + "/pid;"}
	}
	p.weir, err = make("weir-", "127.0.0.3:", weir, weirArgs)
	if err != nil {
		return nil, err
	}
	p.weirHTTP3, err = make("weir3", "127.0.0.6:", weir, weirArgs)
	if err != nil {
		return nil, err
	}
	p.weirHTTP3.usesHTTP3 = true
	p.refusing = "127.0.0.4:" + ports[3]
	return p, nil
}

// writeFiles creates the shared document root and a certificate.
func writeFiles(dir string) error {
	when := time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)
	for name, text := range map[string]string{
		"index.html":   "index\n",
		"x.txt":        "x\n",
		"50x.html":     "50x\n",
		"a/x.txt":      "a/x\n",
		"a/index.html": "a/index\n",
		"a/deep/x.txt": "deep\n",
		"b/x.json":     "{}\n",
		"page.html": `<!--# set var="v" value="$arg_x" --><p><!--# echo var="v" default="none" --> <!--# include ` +
			`virtual="/a/x.txt" --> <!--# if expr="$v = a" -->a<!--# else -->b<!--# endif --> <!--# odd -->` + "\n",
		"parts.html":    `<!--# include virtual="/part" --> <!--# include virtual="/a/x.txt" -->` + "\n",
		"../users":      "a:{PLAIN}b\n",
		"big.txt":       strings.Repeat("0123456789", 10000),
		"a/a b":         "blank\n",
		"x.php":         "php\n",
		"a/dir/x":       "",
		"a/ä.txt":       "umlaut\n",
		".hidden/x.txt": "hidden\n",
	} {
		file := filepath.Join(dir, "www", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644), os.Chtimes(file, when, when)); err != nil {
			return err
		}
	}
	if err := writeGzipped(filepath.Join(dir, "www", "a", "x.txt.gz"), when); err != nil {
		return err
	}
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "a", "b")
	if err != nil {
		return err
	}
	return pair.Write(dir, "a")
}

// writeGzipped writes a precompressed file for gzip_static.
func writeGzipped(name string, when time.Time) error {
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	_, err := io.WriteString(z, "a/x\n")
	return errors.Join(err, z.Close(), os.WriteFile(name, compressed.Bytes(), 0o644), os.Chtimes(name, when, when))
}

// freePorts returns n ports that are free on all loopback addresses.
func freePorts(n int) ([]string, error) {
	var ports []string
	for range n {
		ln, err := net.Listen("tcp", ":0")
		if err != nil {
			return nil, err
		}
		defer ln.Close() // hold each port until all are found
		_, port, err := net.SplitHostPort(ln.Addr().String())
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	return ports, nil
}
