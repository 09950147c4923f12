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

// fingerprint holds the hashes that nodes exchange to detect configuration drift. They depend on what the directives
// say, not on their position or formatting.
type fingerprint struct {
	HTTP      uint64            `json:"http"`                                    // hash of the http block
	Stream    uint64            `json:"stream,omitempty" fingerprint:"omitzero"` // hash of the stream block, or 0
	Upstreams map[string]uint64 `json:"upstreams"`                               // hash of each upstream
	// Cluster has the lines of the cluster block that must be equal on all nodes. Older versions send none.
	Cluster map[string]uint64 `json:"cluster" fingerprint:"omitzero"`
}

// fingerprintOf returns the fingerprint of cfg, excluding node-specific blocks such as cluster.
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

// sharedClusterLines returns the hashes of the cluster block lines that must be equal on all nodes, keyed by the start
// of the line. Interface names, programs and a node's own addresses may differ.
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

// sum returns a hash of the fingerprint. It omits Cluster, to match older versions.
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

// differences describes how two fingerprints differ, or returns "".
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

// proxyDifferences describes how the http and stream blocks differ, or returns "".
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

// hashOf returns the first 8 bytes of the SHA-256 of v's content. File names below one of the directories, which end in
// a slash, are hashed as relative paths, so the install location does not matter.
func hashOf(v any, directories ...string) uint64 {
	h := &configHasher{sum: sha256.New(), directories: directories, types: map[reflect.Type]*typeInfo{}}
	h.writeValue(reflect.ValueOf(v), h.typeInfoOf(reflect.TypeOf(v)))
	_, _ = h.sum.Write(h.buf) // never fails
	return binary.BigEndian.Uint64(h.sum.Sum(nil))
}

// configHasher holds the state of hashOf.
type configHasher struct {
	sum         hash.Hash
	buf         []byte // not yet written to sum
	directories []string
	types       map[reflect.Type]*typeInfo
}

const hashBufferSize = 4 << 10

// endValue appends a separator and flushes the buffer if it is full.
func (h *configHasher) endValue() {
	if h.buf = append(h.buf, ';'); len(h.buf) > hashBufferSize {
		_, _ = h.sum.Write(h.buf)
		h.buf = h.buf[:0]
	}
}

// typeInfo caches how a type is hashed. A configuration has few types and many values.
type typeInfo struct {
	nodeLocal bool                              // see isNodeLocal
	asString  bool                              // see hashesAsString
	hasIsZero bool                              // the type has an IsZero method
	normalize func(reflect.Value) reflect.Value // returns the value to hash instead; may be nil
	fields    []fieldInfo
}

// fieldInfo describes how a struct field is hashed.
type fieldInfo struct {
	index    int
	omitzero bool
	info     *typeInfo
}

func (h *configHasher) typeInfoOf(t reflect.Type) *typeInfo {
	if s := h.types[t]; s != nil {
		return s
	}
	s := &typeInfo{nodeLocal: isNodeLocal(t), asString: hashesAsString(t), hasIsZero: t.Implements(reflect.TypeFor[interface{ IsZero() bool }]())}
	h.types[t] = s
	switch t {
	case reflect.TypeFor[config.Listen]():
		s.normalize = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(withoutAddress(v.Interface().(config.Listen)))
		}
	case reflect.TypeFor[config.Upstream]():
		s.normalize = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(withoutStateServers(v.Interface().(config.Upstream)))
		}
	}
	if t.Kind() == reflect.Struct {
		s.fields = h.fieldsOf(t)
	}
	return s
}

// relativePath strips the first matching directory from a file name.
func (h *configHasher) relativePath(name string) string {
	for _, dir := range h.directories {
		if rest, below := strings.CutPrefix(name, dir); below && dir != "" && dir != "/" {
			return rest
		}
	}
	return name
}

// writeValue hashes v, following pointers and skipping file positions. It handles the kinds that occur in a
// configuration.
func (h *configHasher) writeValue(v reflect.Value, s *typeInfo) {
	if s.nodeLocal {
		return
	}
	if s.normalize != nil {
		v = s.normalize(v)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			h.buf = append(h.buf, 0)
			return
		}
		h.writeValue(v.Elem(), h.typeInfoOf(v.Elem().Type()))
		return
	case reflect.Struct:
		if !s.asString || !v.CanInterface() {
			h.writeFields(v, s)
			return
		}
		h.buf = strconv.AppendQuote(h.buf, v.Interface().(fmt.Stringer).String())
	case reflect.Slice, reflect.Array:
		h.writeList(v)
		return
	case reflect.Map:
		h.writeMap(v)
		return
	case reflect.String:
		h.buf = strconv.AppendQuote(h.buf, h.relativePath(v.String()))
	case reflect.Bool:
		h.buf = strconv.AppendBool(h.buf, v.Bool())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		h.buf = strconv.AppendInt(h.buf, v.Int(), 10)
	default:
		h.buf = append(h.buf, strings.ReplaceAll(fmt.Sprintf("%#v", v), ";", "\\;")...)
	}
	h.endValue()
}

func (h *configHasher) writeFields(v reflect.Value, s *typeInfo) {
	for _, f := range s.fields {
		if at := v.Field(f.index); !f.omitzero || !f.info.isZero(at) {
			h.writeValue(at, f.info)
		}
	}
}

func (h *configHasher) writeList(v reflect.Value) {
	h.buf = strconv.AppendInt(append(h.buf, '['), int64(v.Len()), 10)
	h.endValue()
	if v.Len() == 0 {
		return
	}
	s := h.typeInfoOf(v.Type().Elem())
	for i := range v.Len() {
		h.writeValue(v.Index(i), s)
	}
}

func (h *configHasher) writeMap(v reflect.Value) {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	h.buf = strconv.AppendInt(append(h.buf, '{'), int64(len(keys)), 10)
	h.endValue()
	for _, k := range keys {
		h.writeValue(k, h.typeInfoOf(k.Type()))
		h.writeValue(v.MapIndex(k), h.typeInfoOf(v.Type().Elem()))
	}
}

// isZero reports whether v is unset, using its IsZero method if it has one.
func (s *typeInfo) isZero(v reflect.Value) bool {
	if s.hasIsZero {
		return v.Interface().(interface{ IsZero() bool }).IsZero()
	}
	return v.IsZero()
}

// fieldsOf returns a struct's fields in hash order, with those tagged "last" at the end. Fields added in later versions
// are hashed only when set, so that different versions agree until then.
func (h *configHasher) fieldsOf(t reflect.Type) (first []fieldInfo) {
	var last []fieldInfo
	for i := range t.NumField() {
		tag := t.Field(i).Tag.Get("fingerprint")
		f := fieldInfo{index: i, omitzero: tag == "omitzero", info: h.typeInfoOf(t.Field(i).Type)}
		if tag == "last" {
			last = append(last, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, last...)
}

// isNodeLocal reports whether values of t may differ between nodes: file positions and logs.
func isNodeLocal(t reflect.Type) bool {
	switch t {
	case reflect.TypeFor[config.Pos](), reflect.TypeFor[[]config.ErrorLog](), reflect.TypeFor[[]config.AccessLog]():
		return true
	}
	return false
}

// withoutAddress returns l without its node-specific address and port.
func withoutAddress(l config.Listen) config.Listen {
	l.Text, l.Host, l.Port, l.Unix, l.Addr = "", "", 0, "", netip.AddrPort{}
	return l
}

// withoutStateServers returns u without the servers of its state file, which each node rewrites on changes and reads at
// its own startup.
func withoutStateServers(u config.Upstream) config.Upstream {
	if u.State != "" {
		u.Servers = nil
	}
	return u
}

// hashesAsString reports whether t is a Stringer from outside package config, such as an address. Its fields are
// private, so its text is hashed.
func hashesAsString(t reflect.Type) bool {
	return !strings.HasPrefix(t.PkgPath(), reflect.TypeFor[config.Config]().PkgPath()) && t.Implements(reflect.TypeFor[fmt.Stringer]())
}
