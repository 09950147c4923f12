package statesync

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

// configFingerprint holds the hashes that nodes exchange to detect configuration drift. They depend on what the directives
// say, not on their position or formatting.
type configFingerprint struct {
	HTTP      uint64            `json:"http"`                                    // hash of the http block
	Stream    uint64            `json:"stream,omitempty" fingerprint:"omitzero"` // hash of the stream block, or 0
	Upstreams map[string]uint64 `json:"upstreams"`                               // hash of each upstream
	// Cluster holds a hash of each line of the cluster block that must be equal on all nodes. Older versions send none.
	Cluster map[string]uint64 `json:"cluster" fingerprint:"omitzero"`
}

// fingerprintOf returns the fingerprint of cfg, excluding node-specific blocks such as cluster.
func fingerprintOf(cfg *config.Config) configFingerprint {
	f := configFingerprint{Upstreams: map[string]uint64{}}
	if cfg.Own != nil { // with shared_config, use a constant hash so that no drift is reported: nodes differ only during a rollout, or in their local files
		f.HTTP = HashConfig("shared_config")
		return f
	}
	if cfg.HTTP != nil {
		f.HTTP = HashConfig(cfg.HTTP, cfg.ConfPrefix, cfg.Prefix)
	}
	if cfg.Stream != nil {
		f.Stream = HashConfig(cfg.Stream, cfg.ConfPrefix, cfg.Prefix)
	}
	for _, u := range cfg.Upstreams() {
		f.Upstreams[string(u.Key())] = HashConfig(u, cfg.ConfPrefix, cfg.Prefix)
	}
	return f
}

// hashSharedClusterDirectives returns the hashes of the cluster block lines that must be equal on all nodes, keyed by the start
// of the line. Interface names, programs and a node's own addresses may differ.
func hashSharedClusterDirectives(c *config.Cluster) map[string]uint64 {
	lines := map[string]uint64{}
	for _, v := range c.Addresses {
		lines["address "+v.Addr().String()] = HashConfig([]string{v.Prefix.String(), v.Prefer, v.Gateway.String()})
	}
	if c.DNS != nil {
		lines["dns"] = HashConfig(c.DNS.Zone)
	}
	return lines
}

// combinedHash returns one hash of the whole configuration fingerprint. It omits the cluster block, so that it equals
// the hash that older weir versions compute.
func (f *configFingerprint) combinedHash() uint64 {
	rest := *f
	rest.Cluster = nil
	return HashConfig(&rest)
}

// gossipRecordValue returns the value of this node's recordKindConfigHash record. Older versions read only the first 8 bytes.
func (f *configFingerprint) gossipRecordValue() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, f.combinedHash()), HashConfig(f.Cluster))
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

// describeDifferences describes how two fingerprints differ, or returns "".
func (f *configFingerprint) describeDifferences(o *configFingerprint) string {
	var parts []string
	if lines := differingKeys(f.Cluster, o.Cluster); lines != nil && f.Cluster != nil && o.Cluster != nil {
		parts = append(parts, `"`+strings.Join(lines, `", "`)+`" in the cluster block (changing it requires a restart or an upgrade)`)
	}
	if what := f.describeHTTPAndStreamDiff(o); what != "" {
		parts = append(parts, what)
	}
	return strings.Join(parts, "; ")
}

// describeHTTPAndStreamDiff describes how the http and stream blocks differ, or returns "".
func (f *configFingerprint) describeHTTPAndStreamDiff(o *configFingerprint) string {
	switch names := differingKeys(f.Upstreams, o.Upstreams); {
	case len(names) == 1:
		return fmt.Sprintf("upstream %q", names[0])
	case len(names) > 1:
		return fmt.Sprintf("upstreams %q", names)
	case f.HTTP != o.HTTP:
		return "the http block, outside the upstream blocks"
	case f.Stream != o.Stream:
		return "the stream block, outside the upstream blocks"
	}
	return ""
}

// HashConfig returns the first 8 bytes of the SHA-256 of v's content. File names below one of the directories, which end in
// a slash, are hashed as relative paths, so the install location does not matter.
func HashConfig(v any, directories ...string) uint64 {
	h := &configHasher{digest: sha256.New(), baseDirs: directories, typeInfoCache: map[reflect.Type]*typeHashInfo{}}
	h.writeValue(reflect.ValueOf(v), h.typeInfoOf(reflect.TypeOf(v)))
	_, _ = h.digest.Write(h.buf) // writing to a hash never fails
	return binary.BigEndian.Uint64(h.digest.Sum(nil))
}

// configHasher holds the state of one HashConfig call.
type configHasher struct {
	digest        hash.Hash
	buf           []byte // data not yet written to digest
	baseDirs      []string
	typeInfoCache map[reflect.Type]*typeHashInfo
}

const hashBufferSize = 4 << 10

// endValue appends a separator after a hashed value, and writes the buffer to the digest if it is full.
func (h *configHasher) endValue() {
	h.buf = append(h.buf, ';')
	if len(h.buf) > hashBufferSize {
		_, _ = h.digest.Write(h.buf)
		h.buf = h.buf[:0]
	}
}

// typeHashInfo caches how a type is hashed. A configuration has few types and many values.
type typeHashInfo struct {
	isNodeSpecific bool                              // the type may differ between nodes and is not hashed
	hashAsString   bool                              // the result of the type's String method is hashed
	hasIsZero      bool                              // the type has an IsZero method
	normalize      func(reflect.Value) reflect.Value // if set, returns the value to hash in place of the original
	fields         []fieldHashInfo
}

// fieldHashInfo describes how a struct field is hashed.
type fieldHashInfo struct {
	index    int
	omitzero bool
	typeInfo *typeHashInfo
}

func (h *configHasher) typeInfoOf(t reflect.Type) *typeHashInfo {
	if s := h.typeInfoCache[t]; s != nil {
		return s
	}
	s := &typeHashInfo{
		isNodeSpecific: isNodeSpecificType(t),
		hashAsString:   hashesAsString(t),
		hasIsZero:      t.Implements(reflect.TypeFor[interface{ IsZero() bool }]()),
	}
	h.typeInfoCache[t] = s
	switch t {
	case reflect.TypeFor[config.Listen]():
		s.normalize = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(withoutAddress(v.Interface().(config.Listen)))
		}
	case reflect.TypeFor[config.UpstreamKind]():
		s.normalize = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(toLegacyUpstreamKind(config.UpstreamKind(v.Uint())))
		}
	case reflect.TypeFor[config.Upstream]():
		s.normalize = func(v reflect.Value) reflect.Value {
			return reflect.ValueOf(withoutStateFileServers(v.Interface().(config.Upstream)))
		}
	}
	if t.Kind() == reflect.Struct {
		s.fields = h.fieldsOf(t)
	}
	return s
}

// relativePath strips the first matching directory from a file name.
func (h *configHasher) relativePath(name string) string {
	for _, dir := range h.baseDirs {
		if rest, below := strings.CutPrefix(name, dir); below && dir != "" && dir != "/" {
			return rest
		}
	}
	return name
}

// writeValue hashes v, following pointers and skipping file positions. It handles the kinds that occur in a
// configuration.
func (h *configHasher) writeValue(v reflect.Value, s *typeHashInfo) {
	if s.isNodeSpecific {
		return
	}
	if s.normalize != nil {
		v = s.normalize(v)
		s = h.typeInfoOf(v.Type())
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
		if !s.hashAsString || !v.CanInterface() {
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

func (h *configHasher) writeFields(v reflect.Value, s *typeHashInfo) {
	for _, f := range s.fields {
		if at := v.Field(f.index); !f.omitzero || !f.typeInfo.isZero(at) {
			h.writeValue(at, f.typeInfo)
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
func (s *typeHashInfo) isZero(v reflect.Value) bool {
	if s.hasIsZero {
		return v.Interface().(interface{ IsZero() bool }).IsZero()
	}
	return v.IsZero()
}

// fieldsOf returns a struct's fields in the order in which they are hashed, with those tagged "last" at the end. Fields
// added in later weir versions are hashed only when set, so that old and new versions agree on a configuration that
// does not use them.
func (h *configHasher) fieldsOf(t reflect.Type) (first []fieldHashInfo) {
	var last []fieldHashInfo
	for i := range t.NumField() {
		tag := t.Field(i).Tag.Get("fingerprint")
		f := fieldHashInfo{index: i, omitzero: tag == "omitzero", typeInfo: h.typeInfoOf(t.Field(i).Type)}
		if tag == "last" {
			last = append(last, f)
		} else {
			first = append(first, f)
		}
	}
	return append(first, last...)
}

// isNodeSpecificType reports whether values of t may differ between nodes: file positions, logs, and open_file_cache,
// which older versions ignored.
func isNodeSpecificType(t reflect.Type) bool {
	switch t {
	case reflect.TypeFor[config.Pos](), reflect.TypeFor[[]config.ErrorLog](), reflect.TypeFor[[]config.AccessLog](), reflect.TypeFor[config.OpenFileCache]():
		return true
	}
	return false
}

// withoutAddress returns l without its node-specific address and port.
func withoutAddress(l config.Listen) config.Listen {
	l.Text = ""
	l.Host = ""
	l.Port = 0
	l.Unix = ""
	l.Addr = netip.AddrPort{}
	return l
}

// legacyUpstreamKind is an upstream's protocol (gRPC, CGI and so on) in the form that older weir versions hash, so that
// configuration hashes match across versions.
type legacyUpstreamKind struct {
	GRPC   bool
	Tunnel bool `fingerprint:"omitzero"`
	CGI    int  `fingerprint:"omitzero"`
}

func toLegacyUpstreamKind(k config.UpstreamKind) legacyUpstreamKind {
	if k.IsCGI() {
		return legacyUpstreamKind{CGI: int(k)}
	}
	return legacyUpstreamKind{GRPC: k == config.KindGRPC, Tunnel: k == config.KindTunnel}
}

// withoutStateFileServers returns u without the servers from its state file. They must not be hashed, because each node
// rewrites that file at runtime and reads it at a different time.
func withoutStateFileServers(u config.Upstream) config.Upstream {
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
