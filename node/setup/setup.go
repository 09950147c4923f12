// Package setup turns a standalone configuration into that of a cluster node, for "weir cluster init" and "weir cluster
// join". It appends a cluster block to the configuration file and creates the secret file. A join token (token.go)
// carries the shared directives to the other machines, with the secret or a key to obtain it (redeem.go). join.go talks to the
// cluster.
package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/transport"
)

// secretFile is the name of the secret file, next to the configuration file.
const secretFile = "cluster.secret"

// NodeOptions holds the directives that are specific to a node. An empty field selects the default.
type NodeOptions struct {
	Name, Listen, DataDir, APIListen string
	Witness                          bool

	Host host.Host // the node's machine
}

// PendingFileChanges holds the validated edits that make this machine a cluster node: the blocks to add to its configuration,
// and the secret file.
type PendingFileChanges struct {
	Config *config.Config // the configuration with the cluster block
	Listen netip.AddrPort // the cluster address that the node will listen on

	host             host.Host
	loadOptions      config.Options
	before           *config.Config
	oldText, newText []byte // the configuration file before and after the edits

	clusterDirectives [][]string // of the cluster block to append; nil if the file has one
	joinDirective     []string   // to insert into an existing cluster block, or nil
	addsSharedBlock   bool
	sharedDirectives  [][]string
	apiListens        []string // the arguments of the api_listen directives to append

	secret        *transport.Secret // nil until a single-use token is redeemed
	createsSecret bool
	bootstraps    bool // the node creates the cluster
	hadIdentity   bool // the data directory was in use before
}

// LoadConfig is like config.Load, but accepts a shared_config block that was added before the cluster block.
func LoadConfig(o config.Options) (*config.Config, error) {
	cfg, err := config.Load(o)
	if failed, ok := errors.AsType[*config.LoadError](err); ok {
		lacksClusterBlock := failed.Config.Shared != nil && failed.Config.Cluster == nil
		if lacksClusterBlock && len(failed.Config.Errors) == 1 {
			return failed.Config, nil
		}
	}
	return cfg, err
}

// PrepareInit prepares the file changes that make this node the first member of t's cluster; o selects the configuration file
// to edit. It writes nothing.
func PrepareInit(o config.Options, t *Token, node NodeOptions) (*PendingFileChanges, error) {
	p, err := prepareFileChanges(o, t, node)
	if err != nil {
		return nil, err
	}
	// Without "join", the node would start another cluster whenever its data directory is empty.
	p.clusterDirectives = slices.Insert(p.clusterDirectives, 1, []string{"join", p.Listen.String()})
	p.bootstraps = true
	if err := p.allowPackageDirs(); err != nil {
		return nil, err
	}
	return p, p.checkSecretFile()
}

func prepareFileChanges(o config.Options, t *Token, node NodeOptions) (*PendingFileChanges, error) {
	before, err := LoadConfig(o)
	if err != nil {
		return nil, err
	}
	p := &PendingFileChanges{host: node.Host, loadOptions: o, before: before}
	p.addsSharedBlock = t.SharedConfig && before.Shared == nil && !node.Witness
	if !t.IsSingleUse() {
		p.secret, err = transport.SecretFromBytes(t.Secret)
		if err != nil {
			return nil, err
		}
	}
	p.oldText, err = os.ReadFile(before.File)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(p.oldText, 0) >= 0 {
		return nil, fmt.Errorf("cannot edit %q: it is not encoded in UTF-8", before.File)
	}
	if before.Cluster == nil {
		if before.Data == "" || before.DataIsDefault {
			node.DataDir = cmp.Or(node.DataDir, config.DefaultStateDir)
		}
		p.clusterDirectives = slices.Concat(t.Directives, [][]string{
			{"node", node.Name},
			{"listen", node.Listen},
			{"data", node.DataDir},
			{"secret", secretFile},
		})
		if node.Witness {
			p.clusterDirectives = slices.DeleteFunc(p.clusterDirectives, func(line []string) bool { return line[0] == "address" })
			p.clusterDirectives = append(p.clusterDirectives, []string{"witness"})
		}
	} else if err := p.reuseClusterBlock(t, node); err != nil {
		return nil, err
	}
	if err := p.render(); err != nil {
		return nil, err
	}
	p.Listen, err = cluster.ListenAddr(p.host, p.Config.Cluster, vip.LeasedAddrs)
	if err != nil {
		return nil, fmt.Errorf("%w, by passing --listen ADDRESS", stripFileAndLine(err))
	}
	_, err = transport.ReadIdentity(p.Config.Data)
	p.hadIdentity = !errors.Is(err, fs.ErrNotExist)
	p.apiListens, err = p.missingAPIListens(node)
	if err != nil {
		return nil, err
	}
	hasOwnAPIListen := node.APIListen != "" || len(before.APIListens) > 0
	if !hasOwnAPIListen && before.Cluster == nil && !node.Witness {
		p.apiListens = t.apiAddrs(p.Listen.Addr())
	}
	return p, p.render()
}

// reuseClusterBlock plans a join with the cluster block that the file already has, from an earlier attempt or from before the
// node lost its data.
func (p *PendingFileChanges) reuseClusterBlock(t *Token, node NodeOptions) error {
	c := p.before.Cluster
	seeds := t.directive("join")
	if seeds == nil || !slices.Equal(t.directive("name"), []string{"name", c.Name}) {
		return errOtherCluster(c)
	}
	listen, err := p.checkNodeOptions(node)
	if err != nil {
		return err
	}
	isOtherNode := func(a config.JoinAddress) bool { return a.Host != listen.Addr().String() || a.Port != listen.Port() }
	if !slices.ContainsFunc(c.Join, isOtherNode) {
		p.joinDirective = seeds
	}
	return nil
}

func errOtherCluster(c *config.Cluster) error {
	return fmt.Errorf(`this node already belongs to cluster %q, see the "cluster" block in %s; "weir cluster token" prints the token for more nodes`,
		c.Name, c.Pos)
}

// checkNodeOptions returns the address in the file's cluster block, or an error if node contradicts that block.
func (p *PendingFileChanges) checkNodeOptions(node NodeOptions) (netip.AddrPort, error) {
	c := p.before.Cluster
	listen, err := cluster.ListenAddr(p.host, c, vip.LeasedAddrs)
	if err != nil {
		return listen, err
	}
	if node.Witness != c.Witness {
		return listen, fmt.Errorf(`--witness must be given exactly if the "cluster" block in %s has "witness"; to change the node's role, `+
			`remove the node from the cluster and delete that block`, c.Pos)
	}
	sameAddr := slices.Contains([]string{"", listen.String(), listen.Addr().String(), "[" + listen.Addr().String() + "]"}, node.Listen)
	if !sameAddr || cmp.Or(node.Name, c.Node) != c.Node || cmp.Or(node.DataDir, p.before.Data) != p.before.Data {
		return listen, fmt.Errorf(`the options differ from the "cluster" block in %s; omit them, or edit or delete that block`, c.Pos)
	}
	return listen, nil
}

// render computes newText and Config from the planned edits.
func (p *PendingFileChanges) render() (err error) {
	withLineBreaks := func(text string) string {
		if bytes.Contains(p.oldText, []byte("\r\n")) {
			return strings.ReplaceAll(text, "\n", "\r\n")
		}
		return text
	}
	lines := strings.SplitAfter(string(p.oldText), "\n")
	if p.joinDirective != nil {
		at := p.before.Cluster.Pos
		inMainFile := at.File == p.before.File && at.Line > 0 && at.Line <= len(lines)
		if !inMainFile || strings.TrimSpace(lines[at.Line-1]) != "cluster {" {
			return fmt.Errorf(`add "%s;" to the "cluster" block in %s, then join again`, strings.Join(p.joinDirective, " "), at)
		}
		lines = slices.Insert(lines, at.Line, withLineBreaks(formatDirective(p.joinDirective)))
	}
	added := ""
	if p.clusterDirectives != nil {
		added = "\n" + formatBlock("cluster", p.clusterDirectives)
	}
	for _, addr := range p.apiListens {
		added += "\n" + strings.TrimLeft(formatDirective([]string{"api_listen", addr}), " ")
	}
	if p.addsSharedBlock {
		added += "\n# After \"weir config apply\", the http and stream blocks come from the cluster instead of this file.\n" +
			formatBlock("shared_config", p.sharedDirectives)
	}
	p.newText = []byte(strings.Join(lines, "") + withLineBreaks(added))
	o := p.loadOptions
	o.ReadFile = func(name string) ([]byte, error) {
		if name == p.before.File {
			return p.newText, nil
		}
		return config.ReadFile(name)
	}
	p.Config, err = config.Load(o)
	return err
}

// keepFiles drops the planned edits. The file must have a cluster block.
func (p *PendingFileChanges) keepFiles() {
	p.Config = p.before
	p.newText = p.oldText
}

// ChangesFiles reports whether Apply changes the configuration or the secret file.
func (p *PendingFileChanges) ChangesFiles() bool {
	return p.createsSecret || !bytes.Equal(p.newText, p.oldText)
}

// checkSecretFile plans to create the secret file. It fails if the file exists with another secret.
func (p *PendingFileChanges) checkSecretFile() error {
	path := p.Config.Cluster.Secret
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		p.createsSecret = true
		return nil
	}
	if found, err := transport.ReadSecret(path); err != nil || p.secret == nil || !found.Equal(p.secret) {
		return fmt.Errorf("%q already exists with another secret; remove it if no cluster uses it", path)
	}
	return nil
}

// stripFileAndLine removes the file name and line number from an error about a block that is not in the file yet.
func stripFileAndLine(err error) error {
	if e, ok := errors.AsType[*config.Error](err); ok {
		return errors.New(e.Msg)
	}
	return err
}

// formatBlock returns the text of a block with the given directives. It omits those whose first argument is empty.
func formatBlock(name string, directives [][]string) string {
	if len(directives) == 0 {
		return name + " {}\n"
	}
	text := name + " {\n"
	for _, line := range directives {
		if len(line) == 1 || line[1] != "" {
			text += formatDirective(line)
		}
	}
	return text + "}\n"
}

// formatDirective returns an indented line with a directive, whose arguments it quotes as needed.
func formatDirective(words []string) string {
	plain := regexp.MustCompile(`^[][\w./:=-]+$`)
	text := fmt.Sprintf("    %-7s", words[0])
	for _, word := range words[1:] {
		if !plain.MatchString(word) {
			word = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(word) + `"`
		}
		text += " " + word
	}
	return text + ";\n"
}

// Apply creates the secret file and edits the configuration file. If it fails, it undoes its changes.
func (p *PendingFileChanges) Apply() error {
	err := p.createFiles()
	if err == nil {
		err = p.replaceConfigText(p.newText)
	}
	if err != nil {
		return errors.Join(err, p.Revert())
	}
	return nil
}

// createFiles creates the files that the cluster block needs.
func (p *PendingFileChanges) createFiles() error {
	if p.createsSecret {
		if err := durable.WriteFile(p.host, p.Config.Cluster.Secret, p.secret.Format(), 0o600); err != nil {
			return fmt.Errorf("cannot create %q (%w)", p.Config.Cluster.Secret, errno.Of(err))
		}
	}
	if !p.bootstraps {
		return nil
	}
	err := durable.MkdirAll(p.host, p.Config.Data, 0o700)
	if err == nil {
		err = durable.WriteFile(p.host, p.bootstrapFile(), nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot create %q (%w)", p.bootstrapFile(), errno.Of(err))
	}
	return nil
}

func (p *PendingFileChanges) bootstrapFile() string {
	return filepath.Join(p.Config.Data, cluster.BootstrapFile)
}

// replaceConfigText makes text the content of the configuration file. It writes in place and only from the first difference,
// which keeps the file's owner, mode and links.
func (p *PendingFileChanges) replaceConfigText(text []byte) error {
	current, err := os.ReadFile(p.Config.File)
	if err != nil || bytes.Equal(current, text) {
		return err
	}
	same := 0
	for same < min(len(current), len(text)) && current[same] == text[same] {
		same++
	}
	f, err := os.OpenFile(p.Config.File, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("open() %q failed (%w)", p.Config.File, errno.Of(err))
	}
	_, err = f.WriteAt(text[same:], int64(same))
	if err == nil {
		err = f.Truncate(int64(len(text)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// Revert undoes Apply. After PrepareInit, it also deletes the cluster that weir may have created in a new data directory.
func (p *PendingFileChanges) Revert() error {
	err := p.replaceConfigText(p.oldText)
	if p.createsSecret {
		err = errors.Join(err, removeIfPresent(p.Config.Cluster.Secret))
	}
	if !p.bootstraps {
		return err
	}
	if _, readErr := transport.ReadIdentity(p.Config.Data); readErr == nil && !p.hadIdentity {
		err = errors.Join(err, p.removeData(nil))
	}
	return errors.Join(err, removeIfPresent(p.bootstrapFile()))
}

// removeData deletes the node's identity and replicated state from the data directory. It fails if weir is using that,
// or if leave fails, which is optional and runs first, while the directory is locked.
func (p *PendingFileChanges) removeData(leave func() error) error {
	dir := p.Config.Data
	return transport.RemoveIdentity(dir, func() error {
		if leave != nil {
			if err := leave(); err != nil {
				return err
			}
		}
		err := consensus.RemoveData(dir)
		if rotated := filepath.Join(dir, cluster.RotatedSecretFile); rotated != p.Config.Cluster.Secret {
			err = errors.Join(err, removeIfPresent(rotated))
		}
		return err
	})
}

func removeIfPresent(path string) error {
	if _, err := os.Lstat(path); err != nil {
		return nil
	}
	return os.Remove(path)
}
