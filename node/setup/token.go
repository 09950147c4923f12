package setup

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// Token holds what a node needs to join a cluster. It contains either the cluster secret or, if it is for a single use, a key
// with which a machine obtains that secret from a member.
type Token struct {
	Secret []byte `json:"secret,omitempty"`

	Key     []byte    `json:"key,omitempty"`    // the seed of an Ed25519 key, which authenticates the machine
	CAKey   []byte    `json:"ca_key,omitempty"` // authenticates the members; see transport.Secret.CAPublicKey
	Expires time.Time `json:"expires,omitzero"` // for messages; the members have their own record

	// Directives are the lines of the cluster block that are the same on all nodes, each split into words.
	Directives [][]string `json:"directives"`
	// SharedConfig reports that the nodes take their configuration from the cluster.
	SharedConfig bool `json:"shared_config,omitempty"`
	// APIListens are the api_listen directives of the node that has issued the token.
	APIListens []APIListen `json:"api_listen,omitempty"`
}

// APIListen is an api_listen directive in a form that suits any node.
type APIListen struct {
	Addr netip.Addr `json:"address,omitzero"` // the zero Addr stands for the node's cluster address
	Port uint16     `json:"port"`
}

// The prefixes of a token include the version of its format.
const (
	tokenPrefix          = "weir1-"
	singleUseTokenPrefix = "weir2-"
)

// NewTokenAdvice ends the message about a single-use token that is no longer valid.
const NewTokenAdvice = `"weir cluster token --expires 1h" on a member prints a new one`

// ErrTokenFromWitness means that a witness was asked for a token, which would lack the addresses and settings of the other nodes.
var ErrTokenFromWitness = errors.New("a witness issues no join tokens; run the command on another node")

// ExpiredTokenText returns the message about a single-use token that has expired.
func ExpiredTokenText(expires time.Time) string {
	return "the join token expired at " + expires.UTC().Format(time.RFC3339) + "; " + NewTokenAdvice
}

// NewToken returns the token of a new cluster, with a random secret. Each virtual IP is an address with a prefix
// length.
func NewToken(name string, virtualIPs []string) *Token {
	t := &Token{Secret: transport.NewSecret().Bytes(), Directives: [][]string{{"name", name}}, SharedConfig: true}
	for _, a := range virtualIPs {
		t.Directives = append(t.Directives, []string{"address", a})
	}
	return t
}

// TokenFromConfig returns the token with the secret of the cluster that cfg belongs to. seeds are the gossip addresses of its nodes.
func TokenFromConfig(cfg *config.Config, seeds []string) (*Token, error) {
	secret, err := readCurrentSecret(cfg)
	if err != nil {
		return nil, err
	}
	t := tokenWithSettings(cfg, seeds)
	t.Secret = secret.Bytes()
	return t, nil
}

// NewSingleUseToken is like TokenFromConfig, but returns a token with a random key instead of the secret.
func NewSingleUseToken(cfg *config.Config, seeds []string, caKey []byte, expires time.Time) *Token {
	t := tokenWithSettings(cfg, seeds)
	t.Key = make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(t.Key) // rand.Read never returns an error
	t.CAKey = caKey
	t.Expires = expires
	return t
}

// readCurrentSecret returns the cluster secret of a node, which is in its data directory after a rotation.
func readCurrentSecret(cfg *config.Config) (*transport.Secret, error) {
	secret, err := transport.ReadSecret(filepath.Join(cfg.Data, cluster.RotatedSecretFile))
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = transport.ReadSecret(cfg.Cluster.Secret)
	}
	return secret, cfg.RedactError(err)
}

func tokenWithSettings(cfg *config.Config, seeds []string) *Token {
	c := cfg.Cluster
	t := &Token{Directives: [][]string{{"name", c.Name}, append([]string{"join"}, seeds...)}, SharedConfig: cfg.Shared != nil}
	for _, listen := range cfg.APIListens {
		entry := APIListen{Port: listen.Addr.Port()}
		if a := listen.Addr.Addr(); a.IsUnspecified() || (a.IsLoopback() && a != c.Listen.Addr()) {
			entry.Addr = a
		}
		t.APIListens = append(t.APIListens, entry)
	}
	for _, p := range c.Allow {
		t.Directives = append(t.Directives, []string{"allow", p.String()})
	}
	for _, v := range c.Addresses { // copy the virtual IPs without their "run=" programs: a join token must not make root run a program
		line := []string{"address", v.Prefix.String()}
		if v.Interface != "" {
			line = append(line, "dev", v.Interface)
		}
		if v.Cloud {
			line = append(line, "mode=cloud")
		}
		if v.Prefer != "" {
			line = append(line, "prefer="+v.Prefer)
		}
		if v.Gateway.IsValid() {
			line = append(line, "gateway="+v.Gateway.String())
		}
		if v.ARPRate != 0 {
			line = append(line, fmt.Sprint("arp_rate=", v.ARPRate))
		}
		if v.Distribute {
			line = append(line, "distribute")
		}
		if v.ClosesConnections {
			line = append(line, "keep_connections=off")
		}
		t.Directives = append(t.Directives, line)
	}
	return t
}

// IsSingleUse reports whether the token has a key instead of the cluster secret.
func (t *Token) IsSingleUse() bool { return len(t.Key) > 0 }

// PublicKey returns the public key of a single-use token.
func (t *Token) PublicKey() ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(t.Key).Public().(ed25519.PublicKey)
}

// ID returns the ID of a single-use token.
func (t *Token) ID() string { return transport.JoinTokenID(t.PublicKey()) }

// pins reports whether a single-use token is for the cluster with a secret.
func (t *Token) pins(secret *transport.Secret) bool {
	return bytes.Equal(t.CAKey, secret.CAPublicKey())
}

// apiAddrs returns the arguments of the api_listen directives for a node with a cluster address.
func (t *Token) apiAddrs(own netip.Addr) (list []string) {
	for _, listen := range t.APIListens {
		if addr := netip.AddrPortFrom(cmp.Or(listen.Addr, own), listen.Port).String(); !slices.Contains(list, addr) {
			list = append(list, addr)
		}
	}
	return list
}

// directive returns the words of the token's first directive with a name, or nil.
func (t *Token) directive(name string) []string {
	if i := slices.IndexFunc(t.Directives, func(line []string) bool { return line[0] == name }); i >= 0 {
		return t.Directives[i]
	}
	return nil
}

// seeds returns the addresses in the token's "join" directive.
func (t *Token) seeds() ([]config.JoinAddress, error) {
	text := "http {} " + formatBlock("cluster", slices.Concat(t.Directives, [][]string{{"node", "n"}, {"data", "d"}, {"secret", "s"}}))
	cfg, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
	if err != nil {
		return nil, fmt.Errorf("invalid join token: %w", stripFileAndLine(err))
	}
	return cfg.Cluster.Join, nil
}

// Encode returns the token as one word that needs no quoting in a shell. A single-use token ends with a checksum, because a member
// cannot tell a damaged key from an unknown one.
func (t *Token) Encode() string {
	text, _ := json.Marshal(t) // cannot fail: the time of a token is within the range of JSON
	if !t.IsSingleUse() {
		return tokenPrefix + base64.RawURLEncoding.EncodeToString(text)
	}
	return singleUseTokenPrefix + base64.RawURLEncoding.EncodeToString(appendChecksum(text))
}

func appendChecksum(text []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(text), crc32.ChecksumIEEE(text))
}

// decodeToken returns the token with the secret that follows tokenPrefix, or nil if it is damaged.
func decodeToken(encoded string) *Token {
	t := &Token{}
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, t) != nil {
		return nil
	}
	if len(t.Secret) != transport.SecretSize || t.IsSingleUse() {
		return nil
	}
	return t
}

// decodeSingleUseToken is like decodeToken for a single-use token.
func decodeSingleUseToken(encoded string) *Token {
	checked, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if err != nil || len(checked) < crc32.Size {
		return nil
	}
	t := &Token{}
	text := checked[:len(checked)-crc32.Size]
	if !bytes.Equal(appendChecksum(text), checked) || json.Unmarshal(text, t) != nil {
		return nil
	}
	if len(t.Key) != ed25519.SeedSize || len(t.CAKey) != ed25519.PublicKeySize || len(t.Secret) > 0 {
		return nil
	}
	return t
}

// ParseToken decodes a token. It ignores white space, which terminals and mail programs insert in long lines.
func ParseToken(text []byte) (*Token, error) {
	text = config.NormalizeFileText(text)
	word := strings.Join(strings.Fields(string(text)), "")
	var t *Token
	switch prefix := regexp.MustCompile(`^weir[0-9]+-`).FindString(word); prefix {
	case tokenPrefix:
		t = decodeToken(word[len(prefix):])
	case singleUseTokenPrefix:
		t = decodeSingleUseToken(word[len(prefix):])
	case "":
		return nil, fmt.Errorf(`invalid join token: it must start with %q or %q; "weir cluster token" on a member prints one`,
			tokenPrefix, singleUseTokenPrefix)
	default:
		return nil, errors.New("the join token is from a newer version of weir; upgrade this node first")
	}
	if t == nil {
		return nil, errors.New("invalid join token: it is incomplete or damaged; copy it again")
	}
	for _, line := range t.Directives {
		if len(line) < 2 || !slices.Contains([]string{"name", "join", "allow", "address"}, line[0]) ||
			slices.ContainsFunc(line, func(w string) bool { return strings.HasPrefix(w, "run=") }) {
			return nil, fmt.Errorf("invalid join token: it must not contain the directive %q", strings.Join(line, " "))
		}
	}
	if t.directive("join") == nil {
		return nil, errors.New("invalid join token: it has no address to join")
	}
	return t, nil
}
