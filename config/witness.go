package config

import "slices"

// IsWitness reports whether the node only votes. It then has no sites.
func (c *Config) IsWitness() bool { return c.Cluster != nil && c.Cluster.Witness }

func setWitness(s *blockScope, _ *Directive) error {
	s.cluster.Witness = true
	return nil
}

// dropSitesOfWitness replaces the http and stream blocks of a witness's file with an empty http block, so that no port, file or server
// of theirs is needed. It returns any other tree unchanged.
func (b *builder) dropSitesOfWitness(tree []*Directive) []*Directive {
	at := slices.IndexFunc(tree, func(d *Directive) bool {
		return d.Name == "cluster" && slices.ContainsFunc(d.Block, func(line *Directive) bool { return line.Name == "witness" })
	})
	if at < 0 {
		return tree
	}
	var kept []*Directive
	for _, d := range tree {
		if d.Name != "http" && d.Name != "stream" {
			kept = append(kept, d)
		} else if len(d.Block) > 0 {
			b.addAdviceNote(d.Pos, "witness", `the "`+d.Name+`" block is not used, because a witness serves no clients`)
		}
	}
	return append(kept, &Directive{Name: "http", Open: true, Pos: tree[at].Pos})
}

// checkWitness rejects the directives that would attract clients to a witness.
func (s *blockScope) checkWitness() error {
	c := s.cluster
	for _, directive := range []struct {
		name    string
		isGiven bool
	}{
		{"address", len(c.Addresses) > 0},
		{"dns", c.DNS != nil},
		{"bgp", s.cfg.BGP != nil},
		{"local_check", len(s.mainConfig.LocalChecks) > 0},
		{"shared_config", s.cfg.Shared != nil},
	} {
		if directive.isGiven {
			return c.Pos.Errorf(`a witness serves no clients, so it cannot have "%s"; remove that or "witness"`, directive.name)
		}
	}
	if len(c.Join) == 0 {
		return c.Pos.Errorf(`a witness needs "join" in the "cluster" block`)
	}
	return nil
}
