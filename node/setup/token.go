package setup

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// Token holds what a node needs to join a cluster. It contains the cluster secret.
type Token struct {
	Secret []byte `json:"secret"`
	// Directives are the lines of the cluster block that are the same on all nodes, each split into words.
	Directives [][]string `json:"directives"`
	// SharedConfig reports that the nodes take their configuration from the cluster.
	SharedConfig bool `json:"shared_config,omitempty"`
}

// tokenPrefix starts a token, and includes the version of its format.
const tokenPrefix = "weir1-"

// NewToken returns the token of a new cluster, with a random secret. Each virtual IP is an address with a prefix
// length.
func NewToken(name string, virtualIPs []string) *Token {
	t := &Token{Secret: transport.NewSecret().Bytes(), Directives: [][]string{{"name", name}}, SharedConfig: true}
	for _, a := range virtualIPs {
		t.Directives = append(t.Directives, []string{"address", a})
	}
	return t
}

// TokenFromConfig returns the token of the cluster that cfg belongs to. seeds are the gossip addresses of its nodes.
func TokenFromConfig(cfg *config.Config, seeds []string) (*Token, error) {
	c := cfg.Cluster
	secret, err := transport.ReadSecret(filepath.Join(cfg.Data, cluster.RotatedSecretFile))
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = transport.ReadSecret(c.Secret)
	}
	if err != nil {
		return nil, cfg.RedactError(err)
	}
	t := &Token{Secret: secret.Bytes(), Directives: [][]string{{"name", c.Name}, append([]string{"join"}, seeds...)}, SharedConfig: cfg.Shared != nil}
	for _, p := range c.Allow {
		t.Directives = append(t.Directives, []string{"allow", p.String()})
	}
	for _, v := range c.Addresses { // copy the virtual IPs without their "run=" programs: a join token must not make root run a program
		line := []string{"address", v.Prefix.String()}
		if v.Interface != "" {
			line = append(line, "dev", v.Interface)
		}
		if v.Prefer != "" {
			line = append(line, "prefer="+v.Prefer)
		}
		if v.Gateway.IsValid() {
			line = append(line, "gateway="+v.Gateway.String())
		}
		t.Directives = append(t.Directives, line)
	}
	return t, nil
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

// Encode returns the token as one word that needs no quoting in a shell.
func (t *Token) Encode() string {
	text, _ := json.Marshal(t) // cannot fail: a Token has only strings and bytes
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(text)
}

// ParseToken decodes a token. It ignores white space, which terminals and mail programs insert in long lines.
func ParseToken(text []byte) (*Token, error) {
	text, err := config.NormalizeFileText(text)
	if err != nil {
		return nil, fmt.Errorf("invalid join token: %w", err)
	}
	word := strings.Join(strings.Fields(string(text)), "")
	encoded, ok := strings.CutPrefix(word, tokenPrefix)
	if !ok && regexp.MustCompile(`^weir[0-9]+-`).MatchString(word) {
		return nil, errors.New("the join token is from a newer version of weir; upgrade this node first")
	}
	if !ok {
		return nil, fmt.Errorf(`invalid join token: it must start with %q; "weir cluster token" on a member prints one`, tokenPrefix)
	}
	t := &Token{}
	text, err = base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, t) != nil || len(t.Secret) != transport.SecretSize {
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
