package cache

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// through has the request fetched as it is; nothing of it is stored.
func (l *lookup) through(s request.CacheStatus, why Reason) (request.Incoming, request.Verdict) {
	l.land(false)
	l.drop()
	l.r.Cached.Status = s
	body, verdict := l.fetchUnstored()
	if body != nil {
		l.tell(why)
	}
	return body, verdict
}

// fetchUnstored fetches the response, or the current slice of it, without storing it.
func (l *lookup) fetchUnstored() (request.Incoming, request.Verdict) {
	l.r.Wish = request.Wish{Range: l.r.Cached.Slice}
	body, verdict := l.c.next.Fetch(l.r)
	l.r.Wish = request.Wish{}
	if body == nil {
		return nil, verdict
	}
	return l.c.force(l.r, body)
}

// tell writes down why a reply is not stored.
func (l *lookup) tell(why Reason) {
	if l.r.Explains() {
		l.r.Explainf("cache %q: not stored: %v", l.z.Name(), why)
	}
}

// ask says that the upstream is about to be asked for a reply to store.
func (l *lookup) ask() {
	before := l.expect
	l.expect = l.z.Expect(l.main, l.text)
	if l.flight != nil {
		l.z.flights.asks(l.flight, l.expect)
	}
	if before != nil {
		before.End()
	}
}

// land ends the fetch that this request leads, if it leads one.
func (l *lookup) land(again bool) {
	if l.flight != nil {
		l.z.flights.land(l.leads, l.flight, again)
		l.flight = nil
	}
	if l.expect != nil {
		l.expect.End()
		l.expect = nil
	}
}

// anew fetches the reply, to be stored if it may be.
func (l *lookup) anew(s request.CacheStatus) (request.Incoming, request.Verdict) {
	c, r := l.c, l.r
	switch {
	case r.Verb == request.VerbHead && !c.ConvertHead:
		return l.through(s, HeadReply)
	case c.MaxRangeOffset >= 0 && !l.alone && c.tooFar(r):
		return l.through(s, RangeTooFar)
	}
	l.status, r.Cached.Status = s, s
	asked := l.wish()
	l.ask()
	body, verdict := c.next.Fetch(r)
	r.Wish = request.Wish{Stay: !l.alone} // as far as it concerns what is still to come
	if body == nil {
		return l.failed(verdict)
	}
	if asked && r.Reply.Status == http.StatusNotModified {
		return l.revalidated(body)
	}
	if l.entry != nil && l.serveInstead(staleStatus(r.Reply.Status)) {
		body.Close()
		l.land(true)
		return l.serve(l.take(), request.CacheStale)
	}
	if body = l.complete(body); body == nil {
		return l.anew(s)
	}
	l.drop()
	return l.keep(body)
}

// wish says what the upstream is asked for: the whole reply, and whether the
// stored one still holds where there is something to ask with.
func (l *lookup) wish() (asked bool) {
	c, r := l.c, l.r
	r.Wish = request.Wish{Whole: true, Get: r.Verb == request.VerbHead, Stay: !l.alone, Range: r.Cached.Slice}
	if l.entry == nil {
		l.wishMissing()
		return false
	}
	if !c.rfc && !c.Revalidate {
		return false
	}
	m := l.entry.Meta()
	if len(m.ETag) > 0 {
		r.Wish.ETag = r.Arena().Copy(m.ETag)
	}
	if m.LastModified > 0 {
		at := time.Unix(m.LastModified, 0).UTC()
		r.Wish.LastModified = r.Arena().Keep(at.AppendFormat(r.Arena().Take(), http.TimeFormat))
	}
	r.Cached.ETag, r.Cached.LastModified = r.Wish.ETag, r.Wish.LastModified
	return r.Wish.ETag != nil || r.Wish.LastModified != nil
}

// failed answers when the fetch brought no reply: with what is stored, where
// that is allowed.
func (l *lookup) failed(verdict request.Verdict) (request.Incoming, request.Verdict) {
	l.land(true)
	r := l.r
	r.Wish = request.Wish{}
	if l.entry == nil || r.Fault == request.FaultNone {
		l.drop()
		return nil, verdict
	}
	if l.serveInstead(staleFault(r.Fault)) {
		return l.serve(l.take(), request.CacheStale)
	}
	strict := l.c.rfc && l.entry.Meta().Flags&(flagStrict|flagShared|flagNoCache) != 0
	if l.drop(); strict { // RFC 9111, 5.2.2.2
		return nil, r.Reject(http.StatusGatewayTimeout)
	}
	return nil, verdict
}

// serveInstead tells whether the stored reply takes the place of a failure.
func (l *lookup) serveInstead(of config.UseStale) bool {
	c, m := l.c, l.entry.Meta()
	until := m.StaleError
	if of&stalePermitted == 0 {
		until = 0
	}
	return of != 0 && c.mayServe(m, c.UseStale&of != 0, until, l.now)
}

// stalePermitted are the failures that stale-if-error speaks of (RFC 5861, 4).
const stalePermitted = config.StaleError | config.StaleTimeout | config.StaleInvalidHeader | config.StaleHTTP500 |
	config.StaleHTTP502 | config.StaleHTTP503 | config.StaleHTTP504

func staleFault(f request.Fault) config.UseStale {
	switch f {
	case request.FaultTimeout:
		return config.StaleTimeout
	case request.FaultInvalid:
		return config.StaleInvalidHeader
	}
	return config.StaleError
}

func staleStatus(status int) config.UseStale {
	switch status {
	case 500:
		return config.StaleHTTP500
	case 502:
		return config.StaleHTTP502
	case 503:
		return config.StaleHTTP503
	case 504:
		return config.StaleHTTP504
	case 403:
		return config.StaleHTTP403
	case 404:
		return config.StaleHTTP404
	case 429:
		return config.StaleHTTP429
	}
	return 0
}

// updating tells whether stale replies are served while they are updated.
func (c *Cache) updating() bool { return c.UseStale&config.StaleUpdating != 0 }

// keep stores the reply on its way to the client, if it may be stored.
func (l *lookup) keep(body request.Incoming) (request.Incoming, request.Verdict) {
	if span, total := l.partOf(l.r.Reply.Status); total > 0 && span.Len() == total { // which is the whole
		l.r.Reply.Status, l.r.Reply.Reason, l.r.Reply.Length = http.StatusOK, nil, total
		l.r.Upstream.SkipAll(request.FieldContentRange)
		l.cuts = true
	}
	m, why := l.terms(&l.r.Upstream, l.r.Reply.Status)
	if why == Stored && l.unbuffered() {
		why = PassedUnbuffered
	}
	if why == Stored && (holdsAny(l.c.noStore, l.r) || l.r.Failed()) {
		why = ByDirective
	}
	if why != Stored {
		return l.notKept(body, why)
	}
	m.Head = writeHead(l.r.Arena().Take(), l.r.Reply.Reason, &l.r.Upstream, l.without[:]...)
	m.Head = l.r.Arena().Keep(m.Head)
	return l.store(body, m)
}

// store has the body stored on its way, and answers with it.
func (l *lookup) store(body request.Incoming, m store.Meta) (request.Incoming, request.Verdict) {
	length := l.r.Reply.Length
	if bodyless(m.Status) {
		length = 0
	}
	key, ok := l.place(&m)
	if !ok {
		return l.notKept(body, PartialReply)
	}
	fill, err := l.z.Begin(store.FillOptions{Key: key, Text: l.text, Meta: m, Length: length, Expected: l.expect})
	switch {
	case errors.Is(err, store.ErrPurged):
		l.land(true) // who waits may ask anew, and that may be stored
		return l.notKept(body, Purged)
	case errors.Is(err, store.ErrTooLarge):
		return l.notKept(body, TooLarge)
	case err != nil:
		return l.notKept(body, StoreFailed)
	}
	if l.flight != nil && l.storesPart(&m) { // who waits wants another part, perhaps, or the whole
		l.z.flights.land(l.leads, l.flight, false)
		l.flight = nil
	}
	f := &filling{Incoming: body, fill: fill, l: *l}
	l.expect = nil // it is f's to end
	if l.flight != nil {
		l.z.flights.filling(l.flight, fill)
		l.flight = nil // it is f's to land
	}
	return l.present(headOnly(l.r, f), fill.Meta(), length)
}

// headOnly keeps a client that asked for a head from waiting for the body that
// was fetched in its place.
func headOnly(r *request.Request, body request.Incoming) request.Incoming {
	if r.Verb == request.VerbHead {
		return &trimmed{Incoming: body}
	}
	return body
}

// bodyless tells the statuses without a body.
func bodyless(status int) bool {
	return status == http.StatusNoContent || status == http.StatusNotModified
}

// notKept passes a reply on that is not stored. The upstream was asked for the whole of it, without the client's conditions
// and ranges, so that these are judged here all the same.
func (l *lookup) notKept(body request.Incoming, why Reason) (request.Incoming, request.Verdict) {
	l.land(false)
	l.tell(why)
	l.r.Wish.Stay = false
	m := store.Meta{Status: l.r.Reply.Status, Flags: rangeFlags(&l.r.Upstream)}
	if l.cuts {
		m.Flags = flagRanges
	}
	if m.Flags == 0 { // each range would cost the upstream the whole reply, which only its own word allows
		m.Flags = flagNoRanges
	}
	noteValidators(&m, &l.r.Upstream)
	return l.present(headOnly(l.r, body), &m, l.r.Reply.Length)
}

// unbuffered tells whether the reply goes on as it comes, and is not for
// others.
func (l *lookup) unbuffered() bool {
	if v, ok := l.r.Upstream.Get(request.FieldXAccelBuffering); ok && l.c.heeds(request.FieldXAccelBuffering) {
		if request.EqualFold(v, []byte("no")) {
			return true
		}
		if request.EqualFold(v, []byte("yes")) {
			return false
		}
	}
	return !l.c.buffering
}

// terms decides about a reply, and begins what is stored of it.
func (l *lookup) terms(head *request.Head, status int) (m store.Meta, why Reason) {
	l.now = time.Now().Unix()
	k := candidate{
		status: status, head: head, authorized: l.authorized(), asked: l.asked, now: l.now,
		validator: head.Has(request.FieldETag) || head.Has(request.FieldLastModified),
		sliced:    l.r.Cached.Slice != nil,
	}
	if _, total := l.partOf(status); total > 0 {
		k.sliced = true
	}
	t, why := l.c.judge(&k)
	if why != Stored {
		return m, why
	}
	l.without = t.without
	m = store.Meta{Status: status, Stored: l.now}
	t.put(&m)
	noteValidators(&m, head)
	if !l.c.heeds(request.FieldVary) {
		return m, Stored
	}
	if m.Vary, why = varyOf(l.r.Arena(), head); why == Stored && m.Vary != nil {
		m.Variant = digest(l.r, m.Vary)
	}
	return m, why
}

// authorized reports whether the request's Authorization header restricts storing (RFC 9111, 3.5). A
// subrequest is exempt, as in nginx, unless its key would share the response with every other client.
func (l *lookup) authorized() bool {
	r := l.r
	return r.Head.Has(request.FieldAuthorization) && !r.Withheld.Has(request.FieldAuthorization) && (r.Depth == 0 || l.c.keyIsURL)
}

func noteValidators(m *store.Meta, head *request.Head) {
	v := validators(head)
	if m.ETag = v.ETag; !v.LastModified.IsZero() {
		m.LastModified = v.LastModified.Unix()
	}
}

// place is the key under which a reply is stored: the main one, or that of a
// variant where another variant has the main one already. ok is false where
// there is no place for a part.
func (l *lookup) place(m *store.Meta) (key store.Key, ok bool) {
	if l.storesPart(m) {
		value, _ := l.r.Upstream.Get(request.FieldContentRange)
		return l.placeOfPart(m, value)
	}
	if m.Vary == nil {
		return l.main, true
	}
	e := l.z.Get(l.main, l.text, l.now)
	if e == nil {
		return l.main, true
	}
	defer e.Release()
	if string(e.Meta().Vary) == string(m.Vary) && e.Meta().Variant != m.Variant {
		return l.main.Variant(m.Variant), true
	}
	return l.main, true
}

// filling is a reply's body that is stored on its way to the client.
type filling struct {
	request.Incoming
	fill  *store.Fill
	l     lookup
	bytes int64
	ended bool // the fill is
}

// Next implements request.Incoming.
func (f *filling) Next() (request.Piece, error) {
	p, err := f.Incoming.Next()
	switch {
	case f.ended:
	case err == io.EOF:
		f.end(f.fill.Commit() == nil)
	case err != nil:
		kept := f.keepPart()
		if !kept {
			f.fill.Abort()
		}
		if f.end(false); !kept {
			f.l.tell(BrokeOff)
		}
	default:
		f.bytes += int64(len(p.Bytes))
		if f.l.flight != nil && len(p.Bytes) > 0 {
			f.l.flight.recordProgress()
		}
		_, bad := f.fill.Write(p.Bytes)
		if bad != nil {
			f.fill.Abort()
			f.end(false)
			f.l.tell(StoreFailed)
		}
	}
	return p, err
}

// end lets those who wait for the reply go on.
func (f *filling) end(kept bool) {
	f.ended = true
	if f.l.flight != nil {
		f.l.flight.stored = kept
	}
	f.l.land(true)
	if kept {
		f.replaceParts()
		f.l.z.noteKept(f.l.status, f.bytes)
	}
}

// Close implements request.Incoming. What the client does not want, because
// it has left or asked for a part, is still stored.
func (f *filling) Close() {
	for !f.ended {
		if _, err := f.Next(); err != nil {
			break
		}
	}
	f.l.r.Wish = request.Wish{}
	f.l.z.note(f.l.status, f.l.r.Reply.BodySent)
	f.Incoming.Close()
}
