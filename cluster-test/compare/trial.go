package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// trial is a configuration with the requests that are sent to it, in turn.
type trial struct {
	conf     *block
	gone     map[*block]bool // what was taken out of it
	requests []*request
}

// pair is nginx and weir, side by side.
type pair struct {
	nginx, weir *proxy
	files       string // folder of www, a.crt and a.key
	refusing    string // an address where nobody listens
}

// difference is what was not the same.
type difference struct {
	request *request // nil: of the configuration itself
	what    string   // one word: status, fields, body, upstream, …
	nginx   string
	weir    string
}

func newTrial(number uint64) trial {
	r := rand.New(rand.NewPCG(number, 1))
	if all := focuses(); number%focusedEvery == 0 {
		return all[number/focusedEvery%uint64(len(all))].trial(r)
	}
	t := trial{conf: newMaker(r).whole(), gone: map[*block]bool{}}
	for range 12 {
		t.requests = append(t.requests, newRequest(r))
	}
	return t
}

// errUseless is a configuration that nginx does not take, whatever is left out.
var errUseless = errors.New("nginx does not take the configuration")

// run runs a trial on both. What nginx refuses is taken out of the configuration first.
func (p *pair) run(ctx context.Context, t *trial) ([]difference, error) {
	defer p.weir.stop()
	defer p.nginx.stop()
	for range 30 {
		text, owners := render(t.conf, t.gone)
		err := p.nginx.start(ctx, p.nginx.text(text, p.files, p.refusing))
		if err == nil {
			return p.compare(ctx, t, text)
		}
		no, ok := errors.AsType[*refused](err)
		if !ok || no.line < 1 || no.line > len(owners) || owners[no.line-1].fixed {
			return nil, fmt.Errorf("%w: %w", errUseless, err)
		}
		t.gone = maps.Clone(t.gone) // others share it
		t.gone[owners[no.line-1]] = true
	}
	return nil, errUseless
}

func (p *pair) compare(ctx context.Context, t *trial, text string) ([]difference, error) {
	if err := p.weir.start(ctx, p.weir.text(text, p.files, p.refusing)); err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		return []difference{{what: "configuration", nginx: "is taken", weir: err.Error()}}, nil
	}
	var all []difference
	for _, q := range t.requests {
		var got [2]answer
		var both sync.WaitGroup
		for i, x := range []*proxy{p.nginx, p.weir} {
			x.origin.expect(q.reply)
			both.Go(func() { got[i] = ask(x, q, x.origin.received) })
		}
		both.Wait()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		all = append(all, p.differ(q, got[0], got[1])...)
	}
	return all, nil
}

// differ compares what client and upstream server saw of a request.
func (p *pair) differ(q *request, nginx, weir answer) []difference {
	var all []difference
	add := func(what, a, b string) {
		if b = p.same(b); a != b {
			all = append(all, difference{q, what, a, b})
		}
	}
	cookie := regexp.MustCompile(`(Set-Cookie:.*\b(?:uid|a)=)[0-9A-F]{32}|(Set-Cookie:.*\b(?:uid|a)=)[A-Za-z0-9+/]{22}==|(Set-Cookie:.*\b(?:uid|a)=)[A-Za-z0-9+/]{24}`) // made up for each client
	for _, list := range [][]string{nginx.fields, weir.fields} {
		for i := range list {
			list[i] = cookie.ReplaceAllString(list[i], "$1$2$3own")
		}
	}
	page := regexp.MustCompile(`(?s)^<html>.*<title>(.*?)</title>.*$`)
	for _, a := range []*answer{&nginx, &weir} {
		if page.MatchString(a.body) && !strings.Contains(a.body, "piece") { // the program's own page: its title counts
			a.body = page.ReplaceAllString(a.body, "$1")
			a.fields = slices.DeleteFunc(a.fields, func(f string) bool { return strings.HasPrefix(f, "Content-Length") })
		}
	}
	for i, f := range weir.fields { // the length of a page that ends with the name of the program, and is not seen
		if n, ok := strings.CutPrefix(f, "Content-Length: "); ok && nginx.body+weir.body == "" {
			length, _ := strconv.Atoi(n) // net/http has read it
			if longer := fmt.Sprint("Content-Length: ", length+1); slices.Contains(nginx.fields, longer) {
				weir.fields[i] = longer
			}
		}
	}
	if judgedByWeir(q, nginx.status, weir.status) {
		return all
	}
	if add("status", nginx.status, weir.status); nginx.status == "none" {
		return all
	}
	add("fields", strings.Join(nginx.fields, "\n"), strings.Join(weir.fields, "\n"))
	boundary := regexp.MustCompile(`--\d{20}`) // made up for each reply
	add("body", short(boundary.ReplaceAllString(nginx.body, "--")), short(boundary.ReplaceAllString(p.same(weir.body), "--")))
	add("end", nginx.end, weir.end)
	seenN, lateN, cutN := p.nginx.origin.told()
	seenW, lateW, cutW := p.weir.origin.told()
	add("upstream", strings.Join(seenN, "\n--\n"), strings.Join(seenW, "\n--\n"))
	add("piece held back", fmt.Sprint(lateN), fmt.Sprint(lateW))
	if q.leave && cutN { // weir may notice it where nginx does not
		add("left upstream", fmt.Sprint(cutN), fmt.Sprint(cutW))
	}
	return all
}

// same puts the names of nginx in the place of weir's.
func (p *pair) same(text string) string {
	return strings.NewReplacer(p.weir.plain, p.nginx.plain, p.weir.secure, p.nginx.secure, p.weir.origin.ln.Addr().String(), p.nginx.origin.ln.Addr().String(),
		p.weir.dir, p.nginx.dir, "<center>weir</center>", "<center>nginx</center>").Replace(text)
}
