package request

import (
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// Reply is the reply to one request: its head, and how much of it was sent.
type Reply struct {
	Status int
	Reason []byte // an upstream's status text; nil: the standard one
	// Head holds an upstream's fields to pass on; nil for weir's own replies.
	// Fields marked Skip stay behind.
	Head *Head
	// Length of the body; -1: unknown until its end.
	Length int64
	// ContentType, Location and ETag are written where they are not nil;
	// LastModified where it is not zero. An upstream's reply leaves them to Head.
	ContentType  []byte
	Location     []byte
	ETag         []byte
	LastModified time.Time
	Date         []byte       // when a stored reply was made; nil: now
	Added        []AddedField // further fields, in order
	Trailers     *Head        // what follows the body; nil: nothing
	Parts        *Multipart   // the body is several ranges of a resource, see AnnounceParts; nil: it is not
	NoBody       bool         // HEAD, 204, 304: a head only, whatever Length says
	Ranges       bool         // Accept-Ranges is offered and Range honoured
	Local        bool         // the reply was made by weir, not by an upstream
	Cacheable    bool         // answered from a file: conditional requests apply
	Hurry        bool         // unbuffered: body bytes leave at once
	Spooled      bool         // another goroutine writes the body: nobody else may use Out
	Serial       bool         // filters ask for more while the body passes: the request's own goroutine writes it
	Rewriters    uint32       // which filters make another body of it, by their places in the chain
	Varies       bool         // which coding the body has depends on the client: "Vary: Accept-Encoding" is said
	Coding       string       // the content coding in which weir compresses the body; empty: none
	Unpacked     int64        // of the body before that, so far
	PlainLength  int64        // Length before compression

	HeadSent  bool
	Sent      int64 // all bytes written to the client for this reply
	HeadSize  int64 // of what Sent begins with: all heads, the final one and those before it
	BodySent  int64 // of the body, without framing
	Completed bool
	// Close asks for the connection to be closed after this reply; Broken
	// that it is closed at once, so that the client sees an unfinished message.
	Close  bool
	Broken bool
	// Cancelled tells that the upstream gave the request up by CANCEL, as gRPC's
	// servers do at a call's deadline; a client of HTTP/2 is told so, too.
	Cancelled bool
}

// AddedField is a field that weir adds to a reply.
type AddedField struct {
	Name  string
	Value []byte
}

// Add appends a field to the reply.
func (p *Reply) Add(name string, value []byte) {
	p.Added = append(p.Added, AddedField{name, value})
}

// Set makes value the reply's only field of that name; without one there is none.
func (p *Reply) Set(id FieldID, value []byte) {
	if p.Head != nil {
		p.Head.SkipAll(id)
	}
	switch id {
	case FieldETag:
		p.ETag = nil
	case FieldLastModified:
		p.LastModified = time.Time{}
	case FieldContentType:
		p.ContentType = nil
	}
	p.Added = slices.DeleteFunc(p.Added, func(a AddedField) bool { return Known([]byte(a.Name)) == id })
	if len(value) > 0 {
		p.Add(id.String(), value)
	}
}

// Renew makes the reply count as made now, as far as clients are told: what the
// location says of its freshness begins now, not when a cache got it.
func (p *Reply) Renew() {
	p.Set(FieldAge, nil)
	p.Date = nil
}

// Modified returns when what the reply brings was changed last, by weir's
// knowledge or the upstream's field; zero: nobody says.
func (p *Reply) Modified() time.Time {
	if p.Head == nil || !p.Head.Has(FieldLastModified) {
		return p.LastModified
	}
	text, _ := p.Head.Get(FieldLastModified)
	at, _ := ParseDate(text) // what cannot be read says nothing
	return at
}

// reset makes ready for the reply to another request.
func (p *Reply) reset() {
	added := p.Added[:0]
	*p = Reply{}
	p.Added, p.Length = added, -1
}

// Clear takes back a reply of which nothing was sent, so that another can be
// made in its place.
func (p *Reply) Clear() {
	*p = Reply{Length: -1, Added: p.Added[:0], Close: p.Close, Sent: p.Sent, HeadSize: p.HeadSize}
}

// Out is the way back to the client. HTTP/1 connections and HTTP/2 streams
// implement it. Errors mean that the client is gone; nothing more needs to be
// written then.
type Out interface {
	// Begin takes the head of r.Reply, which from then on must not change. It
	// is held back to leave together with the first bytes of the body.
	Begin() error
	// Write sends body bytes; p is the caller's again on return.
	Write(p []byte) error
	// Offer is Write without waiting: what the client does not take at once is
	// kept until the next Flush or Write; behind tells that there is such a rest.
	Offer(p []byte) (behind bool, err error)
	// Splice lets the kernel move n bytes of the body from an upstream's socket,
	// see wire.Socket.SpliceFrom. It moves nothing where the bytes must be seen.
	Splice(src *wire.Socket, n int64, patience time.Duration) wire.Splicing
	// SendFile sends n bytes of a file from an offset.
	SendFile(f *os.File, offset, n int64) error
	// Flush sends what is held back.
	Flush() error
	// Push is Flush without waiting for the client, where that can be; rest tells
	// that it did not take all at once.
	Push() (rest bool, err error)
	// Pause waits for d, but not for a client that leaves: that is an error.
	Pause(d time.Duration) error
	// End completes the reply, with trailers where they are not nil.
	End(trailers *Head) error
	// Interim sends a 1xx reply with the fields of h.
	Interim(status int, h *Head) error
	// Watch calls gone, once and on another goroutine, if the client leaves
	// before Unwatch; gone never runs after Unwatch has returned. It is for
	// waits that have become long. A part of the reply may be watched within.
	Watch(gone func())
	Unwatch()
	// Tunnel sends the head of r.Reply, which switches protocols, and hands
	// over the client's connection; false where there is none to hand over.
	Tunnel() (Tunnel, bool)
}

// Tunnel is a client's connection after it left HTTP. One goroutine may be in
// Each while another writes.
type Tunnel interface {
	// Each hands over every piece that arrives, first what came behind the
	// request, until the client ends its side (nil), take fails, or alive,
	// asked when the wait is over, names no later time (wire.Now) to wait for.
	Each(take func(p []byte) error, alive func() (until int64)) error
	Write(p []byte) (int, error)
	// Interrupt ends Each from another goroutine.
	Interrupt()
}
