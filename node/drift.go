package node

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// fingerprint is what nodes tell each other of their configurations, to see
// where they differ: hashes, which are the same where the directives say the
// same, wherever they stand and however they are laid out.
type fingerprint struct {
	HTTP      uint64            `json:"http"`                                    // of the whole http block
	Stream    uint64            `json:"stream,omitempty" fingerprint:"omitzero"` // likewise; 0: there is none
	Upstreams map[string]uint64 `json:"upstreams"`                               // of each upstream's lines
	// Cluster has the lines of the cluster block that must be equal on all nodes. Older versions send none.
	Cluster map[string]uint64 `json:"cluster" fingerprint:"omitzero"`
}

// fingerprintOf takes the fingerprint of a configuration. Blocks that differ
// from node to node by their nature, such as cluster, have no part in it.
func fingerprintOf(cfg *config.Config) fingerprint {
	f := fingerprint{Upstreams: map[string]uint64{}}
	if cfg.HTTP != nil {
		f.HTTP = hashOf(cfg.HTTP, cfg.ConfPrefix, cfg.Prefix)
	}
	if cfg.Stream != nil {
		f.Stream = hashOf(cfg.Stream, cfg.ConfPrefix, cfg.Prefix)
	}
	for _, u := range cfg.Upstreams() {
		f.Upstreams[string(u.Key())] = hashOf(u, cfg.ConfPrefix, cfg.Prefix)
	}
	return f
}

// sharedClusterLines returns the hashes of the lines of a cluster block that must be equal on all nodes, by the
// beginning of the line. Interface names, programs and a node's own addresses may differ.
func sharedClusterLines(c *config.Cluster) map[string]uint64 {
	lines := map[string]uint64{}
	for _, v := range c.Addresses {
		lines["address "+v.Addr().String()] = hashOf([]string{v.Prefix.String(), v.Prefer, v.Gateway.String()})
	}
	if c.DNS != nil {
		lines["dns"] = hashOf(c.DNS.Zone)
	}
	return lines
}

// sum is the fingerprint in a few bytes. It leaves out Cluster, so that it equals that of older versions.
func (f *fingerprint) sum() uint64 {
	rest := *f
	rest.Cluster = nil
	return hashOf(&rest)
}

// record returns the value of this node's kindConfig record. Older versions read only the first 8 bytes.
func (f *fingerprint) record() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, f.sum()), hashOf(f.Cluster))
}

// differingKeys returns the sorted keys that are missing in one map or have different values.
func differingKeys(a, b map[string]uint64) (keys []string) {
	for key, sum := range a {
		if other, ok := b[key]; !ok || other != sum {
			keys = append(keys, key)
		}
	}
	for key := range b {
		if _, ok := a[key]; !ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// differences names what differs between two fingerprints, "" for nothing.
func (f *fingerprint) differences(o *fingerprint) string {
	var parts []string
	if lines := differingKeys(f.Cluster, o.Cluster); lines != nil && f.Cluster != nil && o.Cluster != nil {
		parts = append(parts, `"`+strings.Join(lines, `", "`)+`" in the cluster block (a change takes a restart or an upgrade)`)
	}
	if what := f.proxyDifferences(o); what != "" {
		parts = append(parts, what)
	}
	return strings.Join(parts, "; ")
}

// proxyDifferences names what differs in the http and stream blocks, "" for nothing.
func (f *fingerprint) proxyDifferences(o *fingerprint) string {
	switch names := differingKeys(f.Upstreams, o.Upstreams); {
	case len(names) == 1:
		return fmt.Sprintf("upstream %q", names[0])
	case len(names) > 1:
		return fmt.Sprintf("upstreams %q", names)
	case f.HTTP != o.HTTP:
		return "the http block, but no upstream"
	case f.Stream != o.Stream:
		return "the stream block, but no upstream"
	}
	return ""
}

// hashOf gives the first 8 bytes of the SHA-256 of a value's content. Names of
// files below one of the directories, which end in a slash, count as relative to
// it: where a node is installed is its own matter.
func hashOf(v any, directories ...string) uint64 {
	h := &contentHash{sum: sha256.New(), directories: directories, shapes: map[reflect.Type]*shape{}}
	h.value(reflect.ValueOf(v), h.shapeOf(reflect.TypeOf(v)))
	_, _ = h.sum.Write(h.text) // a hash takes everything
	return binary.BigEndian.Uint64(h.sum.Sum(nil))
}

// contentHash is what hashOf writes into.
type contentHash struct {
	sum         hash.Hash
	text        []byte // what it has not got yet
	directories []string
	shapes      map[reflect.Type]*shape
}

// hashAtOnce is how much text the sum gets at a time.
const hashAtOnce = 4 << 10

// end ends a part of the text.
func (h *contentHash) end() {
	if h.text = append(h.text, ';'); len(h.text) > hashAtOnce {
		_, _ = h.sum.Write(h.text)
		h.text = h.text[:0]
	}
}

// shape is what is to be known of a type, found out once: a configuration has few types and very many values.
type shape struct {
	own    bool                              // it is each node's own matter
	text   bool                              // see isText
	zeroes bool                              // it has a word of its own on what is zero
	as     func(reflect.Value) reflect.Value // what counts instead of the value; nil: itself
	fields []field
}

// field is one of a struct, in the order in which they count.
type field struct {
	index    int
	omitzero bool
	shape    *shape
}

func (h *contentHash) shapeOf(t reflect.Type) *shape {
	if s := h.shapes[t]; s != nil {
		return s
	}
	s := &shape{own: ownMatter(t), text: isText(t), zeroes: t.Implements(reflect.TypeFor[interface{ IsZero() bool }]())}
	h.shapes[t] = s
	switch t {
	case reflect.TypeFor[config.Listen]():
		s.as = func(v reflect.Value) reflect.Value { return reflect.ValueOf(anywhere(v.Interface().(config.Listen))) }
	case reflect.TypeFor[config.Upstream]():
		s.as = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(asWritten(v.Interface().(config.Upstream)))
		}
	}
	if t.Kind() == reflect.Struct {
		s.fields = h.fieldsOf(t)
	}
	return s
}

// relative cuts the directory off the name of a file.
func (h *contentHash) relative(name string) string {
	for _, dir := range h.directories {
		if rest, below := strings.CutPrefix(name, dir); below && dir != "" && dir != "/" {
			return rest
		}
	}
	return name
}

// value writes what a value of a shape holds: what pointers point to, and no
// positions in files. It knows the kinds that a configuration is made of.
func (h *contentHash) value(v reflect.Value, s *shape) {
	if s.own {
		return
	}
	if s.as != nil {
		v = s.as(v)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			h.text = append(h.text, 0)
			return
		}
		h.value(v.Elem(), h.shapeOf(v.Elem().Type()))
		return
	case reflect.Struct:
		if !s.text || !v.CanInterface() {
			h.fields(v, s)
			return
		}
		h.text = strconv.AppendQuote(h.text, v.Interface().(fmt.Stringer).String())
	case reflect.Slice, reflect.Array:
		h.list(v)
		return
	case reflect.Map:
		h.table(v)
		return
	case reflect.String:
		h.text = strconv.AppendQuote(h.text, h.relative(v.String()))
	case reflect.Bool:
		h.text = strconv.AppendBool(h.text, v.Bool())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		h.text = strconv.AppendInt(h.text, v.Int(), 10)
	default:
		h.text = append(h.text, strings.ReplaceAll(fmt.Sprintf("%#v", v), ";", "\\;")...)
	}
	h.end()
}

func (h *contentHash) fields(v reflect.Value, s *shape) {
	for _, f := range s.fields {
		if at := v.Field(f.index); !f.omitzero || !f.shape.isZero(at) {
			h.value(at, f.shape)
		}
	}
}

func (h *contentHash) list(v reflect.Value) {
	h.text = strconv.AppendInt(append(h.text, '['), int64(v.Len()), 10)
	h.end()
	if v.Len() == 0 {
		return
	}
	s := h.shapeOf(v.Type().Elem())
	for i := range v.Len() {
		h.value(v.Index(i), s)
	}
}

func (h *contentHash) table(v reflect.Value) {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	h.text = strconv.AppendInt(append(h.text, '{'), int64(len(keys)), 10)
	h.end()
	for _, k := range keys {
		h.value(k, h.shapeOf(k.Type()))
		h.value(v.MapIndex(k), h.shapeOf(v.Type().Elem()))
	}
}

// isZero tells whether nothing is written, by the type's own word or else by all being zero.
func (s *shape) isZero(v reflect.Value) bool {
	if s.zeroes {
		return v.Interface().(interface{ IsZero() bool }).IsZero()
	}
	return v.IsZero()
}

// fieldsOf lists the fields of a struct, those first that do not say they come last. What came into the model later
// counts where it is written: nodes with programs of different ages then agree until it is.
func (h *contentHash) fieldsOf(t reflect.Type) (first []field) {
	var last []field
	for i := range t.NumField() {
		tag := t.Field(i).Tag.Get("fingerprint")
		f := field{index: i, omitzero: tag == "omitzero", shape: h.shapeOf(t.Field(i).Type)}
		if tag == "last" {
			last = append(last, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, last...)
}

// ownMatter tells whether values of a type are each node's own business: places
// in files, and logs.
func ownMatter(t reflect.Type) bool {
	switch t {
	case reflect.TypeFor[config.Pos](), reflect.TypeFor[[]config.ErrorLog](), reflect.TypeFor[[]config.AccessLog]():
		return true
	}
	return false
}

// anywhere is a listen directive without the address and port, which are each
// node's own; what is said of it beside them stays.
func anywhere(l config.Listen) config.Listen {
	l.Text, l.Host, l.Port, l.Unix, l.Addr = "", "", 0, "", netip.AddrPort{}
	return l
}

// asWritten is an upstream without the servers of its state file, which each
// node writes anew when they change, and reads at its own start.
func asWritten(u config.Upstream) config.Upstream {
	if u.State != "" {
		u.Servers = nil
	}
	return u
}

// isText tells whether values of a type of another package, such as an address, count by their text: their fields are
// its own business.
func isText(t reflect.Type) bool {
	return !strings.HasPrefix(t.PkgPath(), reflect.TypeFor[config.Config]().PkgPath()) && t.Implements(reflect.TypeFor[fmt.Stringer]())
}
