// Package setup turns a standalone configuration into that of a cluster node, for "weir cluster init" and "weir cluster
// join". It appends a cluster block to the configuration file and creates the secret file. A join token (token.go)
// carries the secret and the shared directives to the other machines.
package setup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// secretFile is the name of the secret file, next to the configuration file.
const secretFile = "cluster.secret"

// NodeOptions holds the directives that are specific to a node. An empty field selects the default.
type NodeOptions struct{ Name, Listen, DataDir string }

// PendingFileChanges holds the validated edits that make this machine a cluster node: the cluster block to append to its
// configuration, and the secret file.
type PendingFileChanges struct {
	Config *config.Config // the configuration with the cluster block
	Listen netip.AddrPort // the cluster address that the node will listen on

	secret           *transport.Secret
	oldText, newText []byte // the configuration file before and after the cluster block is added
}

// PrepareFileChanges prepares the file changes that make this node a member of t's cluster; o selects the configuration file to
// edit. It writes nothing.
func PrepareFileChanges(o config.Options, t *Token, node NodeOptions) (*PendingFileChanges, error) {
	before, err := config.Load(o)
	if err != nil {
		return nil, err
	}
	if c := before.Cluster; c != nil {
		return nil, fmt.Errorf(
			`this node already belongs to cluster %q, see the "cluster" block in %s; "weir cluster token" prints the token for more nodes`,
			c.Name, c.Pos)
	}
	p := &PendingFileChanges{}
	p.secret, err = transport.SecretFromBytes(t.Secret)
	if err != nil {
		return nil, err
	}
	p.oldText, err = os.ReadFile(before.File)
	if err != nil {
		return nil, err
	}
	if before.Data == "" {
		node.DataDir = cmp.Or(node.DataDir, config.DefaultStateDir)
	}
	block := formatClusterBlock(slices.Concat(t.Directives, [][]string{
		{"node", node.Name},
		{"listen", node.Listen},
		{"data", node.DataDir},
		{"secret", secretFile},
	}))
	if t.SharedConfig && before.Shared == nil {
		block += "\n# After \"weir config apply\", the http and stream blocks come from the cluster instead of this file.\nshared_config {}\n"
	}
	if bytes.Contains(p.oldText, []byte("\r\n")) {
		block = strings.ReplaceAll(block, "\n", "\r\n")
	}
	if bytes.IndexByte(p.oldText, 0) >= 0 {
		return nil, fmt.Errorf("cannot edit %q: it is not encoded in UTF-8", before.File)
	}
	p.newText = append(bytes.Clone(p.oldText), block...)
	o.ReadFile = func(name string) ([]byte, error) {
		if name == before.File {
			return p.newText, nil
		}
		return config.ReadFile(name)
	}
	p.Config, err = config.Load(o)
	if err != nil {
		return nil, err
	}
	p.Listen, err = cluster.ListenAddr(p.Config.Cluster)
	if err != nil {
		return nil, fmt.Errorf("%w, by passing --listen ADDRESS", stripFileAndLine(err))
	}
	if _, err := os.Lstat(p.Config.Cluster.Secret); !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%q already exists; remove it if no cluster uses it", p.Config.Cluster.Secret)
	}
	return p, nil
}

// stripFileAndLine removes the file name and line number from an error about the cluster block, which is not in the file
// yet.
func stripFileAndLine(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return errors.New(e.Msg)
	}
	return err
}

// formatClusterBlock returns the text of a cluster block with the given directives. It omits those whose first argument is
// empty.
func formatClusterBlock(directives [][]string) string {
	plain := regexp.MustCompile(`^[][\w./:=-]+$`)
	text := "\ncluster {\n"
	for _, line := range directives {
		if line[1] == "" {
			continue
		}
		text += fmt.Sprintf("    %-7s", line[0])
		for _, word := range line[1:] {
			if !plain.MatchString(word) {
				word = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
			}
			text += " " + word
		}
		text += ";\n"
	}
	return text + "}\n"
}

// CheckJoin returns an error if this node already has state of its own, no seed node accepts the cluster secret, or the
// node name is taken.
func (p *PendingFileChanges) CheckJoin(ctx context.Context) error {
	if s, _, err := consensus.ReadLastGoodState(p.Config.Data); err == nil && s.Index() > 0 {
		return fmt.Errorf("the data directory %q holds the state of a standalone weir or of another cluster; stop weir and empty it, then join", p.Config.Data)
	}
	c := p.Config.Cluster
	if len(c.Allow) > 0 && !slices.ContainsFunc(c.Allow, func(n netip.Prefix) bool { return n.Contains(p.Listen.Addr()) }) {
		return fmt.Errorf(`the cluster's "allow" directive does not cover this node's address %s`, p.Listen.Addr())
	}
	// Connect from the node's listen address, which is the one that firewalls and the "allow" directive check.
	listener, err := net.Listen("tcp", netip.AddrPortFrom(p.Listen.Addr(), 0).String())
	if err != nil {
		return fmt.Errorf("bind() to %s failed (%w)", p.Listen.Addr(), errno.Of(err))
	}
	l, err := transport.Open(transport.Options{
		Listener: listener, Identity: transport.NewIdentity(), Cluster: c.Name, Secrets: []*transport.Secret{p.secret},
		Log: func(string) {},
	})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer l.Close()
	var problems []string
	for _, seed := range c.Join {
		names, problem := queryNodeNames(ctx, l, seed)
		if slices.Contains(names, c.Node) {
			return fmt.Errorf(`cluster %q already has a node named %q; choose another name with --node-name, `+
				`or run "weir cluster remove %[2]s" on a member if this machine replaces it`, c.Name, c.Node)
		}
		if problem == "" {
			return nil
		}
		problems = append(problems, problem)
	}
	return fmt.Errorf("cannot join cluster %q: %s", c.Name, strings.Join(problems, "; "))
}

// seedConnectTimeout bounds the test connection to one existing cluster node before joining.
const seedConnectTimeout = 10 * time.Second

// queryNodeNames authenticates to an existing cluster node and returns the names of the members, or why that failed.
func queryNodeNames(ctx context.Context, l *transport.Link, seed config.JoinAddress) (names []string, problem string) {
	ctx, cancel := context.WithTimeout(ctx, seedConnectTimeout)
	defer cancel()
	addr := net.JoinHostPort(seed.Host, strconv.Itoa(int(seed.Port)+1))
	response, err := l.Call(ctx, addr, cluster.RPCNodeNames, nil)
	if err == nil {
		err = json.Unmarshal(response, &names)
	}
	switch {
	case err == nil, errors.As(err, new(*transport.HandlerError)): // a HandlerError comes from an older weir that lacks the RPC but has accepted the secret
		return names, ""
	case errors.As(err, new(*transport.ClusterMismatchError)):
		return nil, fmt.Sprintf(`the node at %s rejects the token's secret; "weir cluster token" on that node prints the current token`, addr)
	}
	return nil, fmt.Sprintf("the node at %s is unreachable (%v); "+
		"check that weir runs there and that the firewall allows TCP ports %d and %d and UDP port %[3]d",
		addr, err, seed.Port, seed.Port+1)
}

// Apply creates the secret file and edits the configuration file.
func (p *PendingFileChanges) Apply() error {
	if err := durable.WriteFile(p.Config.Cluster.Secret, p.secret.Format(), 0o600); err != nil {
		return fmt.Errorf("cannot create %q (%w)", p.Config.Cluster.Secret, errno.Of(err))
	}
	// Appending keeps the file's owner, mode and links.
	f, err := os.OpenFile(p.Config.File, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return errors.Join(fmt.Errorf("open() %q failed (%w)", p.Config.File, errno.Of(err)), os.Remove(p.Config.Cluster.Secret))
	}
	_, err = f.Write(p.newText[len(p.oldText):])
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return errors.Join(err, p.Revert())
	}
	return nil
}

// Revert undoes Apply.
func (p *PendingFileChanges) Revert() error {
	return errors.Join(os.Truncate(p.Config.File, int64(len(p.oldText))), os.Remove(p.Config.Cluster.Secret))
}
