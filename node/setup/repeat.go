package setup

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/transport"
)

// FindInit returns the result of an earlier PrepareInit and Apply with the same settings, or nil if the file has no cluster block.
// It fails if the settings differ. It writes nothing.
func FindInit(o config.Options, name string, virtualIPs []string, node NodeOptions) (*PendingFileChanges, error) {
	cfg, err := LoadConfig(o)
	if err != nil || cfg.Cluster == nil {
		return nil, err
	}
	c := cfg.Cluster
	if c.Name != name {
		return nil, errOtherCluster(c)
	}
	p := &PendingFileChanges{Config: cfg, host: node.Host, before: cfg}
	p.Listen, err = p.checkNodeOptions(node)
	if err != nil {
		return nil, err
	}
	if _, err := p.missingAPIListens(node); err != nil {
		return nil, err
	}
	configured := slices.DeleteFunc(slices.Clone(c.Addresses), func(v config.VirtualIP) bool { return v.Cloud }) // init cannot add those
	isMissing := func(text string) bool {
		prefix, _ := netip.ParsePrefix(text) // an invalid one matches nothing
		return !slices.ContainsFunc(configured, func(v config.VirtualIP) bool { return v.Prefix == prefix })
	}
	if len(configured) != len(virtualIPs) || slices.ContainsFunc(virtualIPs, isMissing) {
		return nil, fmt.Errorf(`the virtual IPs differ from those of the "cluster" block in %s; edit that block to change them`, c.Pos)
	}
	_, err = readCurrentSecret(cfg)
	return p, err
}

// FindJoin returns the result of an earlier join of t's cluster with the same settings, or nil if a join has work to do. It fails
// if the settings differ. It writes nothing, and t may be used up or outdated, because it authenticates with the node's own secret.
func FindJoin(ctx context.Context, o config.Options, t *Token, node NodeOptions) (*PendingFileChanges, error) {
	p, err := prepareFileChanges(o, t, node)
	if err != nil || p.before.Cluster == nil {
		return nil, err
	}
	p.keepFiles()
	p.secret, err = readCurrentSecret(p.before)
	if err != nil { // a join creates the file, or reports what is wrong with it
		return nil, nil
	}
	j := &Join{PendingFileChanges: p, token: t}
	j.seeds, err = t.seeds()
	if err != nil {
		return nil, err
	}
	found, err := j.surveyWithSecret(ctx)
	if err == nil && p.hadIdentity {
		if !found.IsMember || found.Removed {
			return nil, nil
		}
		return p, nil
	}
	// No member responds, or weir has not started yet, so the files decide.
	configured, readErr := transport.ReadSecret(p.before.Cluster.Secret)
	isSameCluster := err == nil || t.isFor(p.secret) || (readErr == nil && t.isFor(configured))
	if !isSameCluster || (!p.hadIdentity && (p.joinDirective != nil || p.hasNameOfMember(found))) {
		return nil, nil
	}
	return p, nil
}

// hasNameOfMember reports whether the cluster lists a node with this one's name. found may be nil.
func (p *PendingFileChanges) hasNameOfMember(found *survey) bool {
	return found != nil && slices.Contains(found.nodeNames, p.Config.Cluster.Node)
}

// isFor reports whether t was issued by a cluster with the given secret.
func (t *Token) isFor(secret *transport.Secret) bool {
	if t.IsSingleUse() {
		return t.pins(secret)
	}
	return bytes.Equal(t.Secret, secret.Bytes())
}
